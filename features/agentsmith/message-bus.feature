Feature: Redis as the ephemeral message bus of agentsmith
  The guarantees of the document "Redis Deployment + Service". The bus may lose its streams, but must work again after a restart.
  The tag `variant` marks a further way to try a guarantee. In a step, a variant is an overlay of the manifests.

  @step
  Scenario: Redis requests "<cpu>" of cpu and "<memory>" of memory
    Then the field "/resources/requests/cpu" of the Redis container is "<cpu>"
    And the field "/resources/requests/memory" of the Redis container is "<memory>"

  @step
  Scenario: Redis is limited to "<cpu>" of cpu and "<memory>" of memory
    Then the field "/resources/limits/cpu" of the Redis container is "<cpu>"
    And the field "/resources/limits/memory" of the Redis container is "<memory>"

  @BUS-1
  Rule: One replica of redis:7-alpine runs in agentsmith, with 256mb, allkeys-lru and no snapshots
    Section "Redis Deployment".

    Scenario: the manifests have this replica count, namespace and image
      Given the manifests
      Then Redis has 1 replica in namespace "agentsmith"
      And its image is "redis:7-alpine"

    @shared
    Scenario Outline: the running Redis has <setting> <value>
      Given Redis runs
      Then the setting "<setting>" of each Redis is <value>

      Examples:
        | setting          | value         |
        | maxmemory        | 256mb         |
        | maxmemory-policy | "allkeys-lru" |
        | save             | ""            |

  @BUS-2
  Rule: There is no persistent volume and no claim
    Section "No PersistentVolume".

    Scenario: the manifests have no persistent storage
      Given the manifests
      Then no object is a PersistentVolume or a claim, or asks for one

  @BUS-3
  Rule: Nothing is ever written to disk
    Section "No PersistentVolume": pure in-memory mode. By default Redis would save after 60 seconds and 10,000 writes.

    @long @waits
    Scenario: no file is written after 20,000 writes, a minute and a SIGTERM
      Given Redis runs
      When 20000 keys are written
      And 65 seconds have passed
      Then the data directory is empty
      When Redis is terminated
      Then the log shows that Redis saved nothing at shutdown

  @BUS-4
  Rule: A restart of Redis loses streams, groups and pending entries
    Section "Goal": in-flight jobs are lost, which the document accepts.

    Scenario Outline: the Redis pod is <fault>
      Given Redis runs
      And clients have written streams
      When Redis is <fault>
      Then Redis is ready within 60 seconds
      And all acknowledged writes are lost

      @demo
      Examples:
        | fault   |
        | deleted |

      Examples:
        | fault  |
        | killed |

  @BUS-5
  Rule: After a restart, clients reconnect and new jobs run
    Section "Goal": the bus may lose its streams, but must work again.
    Our example: the dispatcher is our own, written from the document. Redis is exactly the document's.

    @demo
    Scenario: a job in flight is reported lost, and a later one completes
      Given Redis runs
      And the dispatcher is ready
      And a job is in flight
      When Redis is deleted
      Then Redis is ready within 60 seconds
      And the job in flight is reported lost
      And a new job completes

    @variant
    Scenario: a network outage does not restart Redis
      Given Redis runs
      And clients have written streams
      And the dispatcher is ready
      And a job is in flight
      When Redis is isolated
      And a job is submitted during the outage
      And the fault is healed
      Then Redis was not restarted
      And no acknowledged writes are lost
      And a new job completes

    @variant @long @waits
    Scenario: the dispatcher listens for jobs again after a long outage
      Given Redis runs
      And the dispatcher is ready
      When Redis refuses connections for 10 seconds
      Then the workload "dispatcher" listens again within 30 seconds
      And a new job completes

  @BUS-6
  Rule: Redis requests 100m and 128Mi, and its limits of 500m and 384Mi leave headroom above 256mb
    Section "Definition of Done".

    Scenario: the manifests have these requests and limits
      Given the manifests
      Then Redis requests "100m" of cpu and "128Mi" of memory
      And Redis is limited to "500m" of cpu and "384Mi" of memory

    @long
    Scenario: a full, fragmented Redis with 64 MB of output buffers is not OOM-killed
      Given Redis runs
      When the store is filled, fragmented, and clients hold 64 MB of unread replies
      Then Redis was not OOM-killed
      And the report shows how many MB of unread replies get Redis OOM-killed

  @BUS-7
  Rule: The liveness and readiness probes run redis-cli ping and detect a frozen Redis
    Section "Redis Deployment".

    Scenario: the manifests have these probes
      Given the manifests
      Then the liveness probe runs "redis-cli ping" with a delay of 10, a period of 15 and a timeout of 3 seconds
      And the readiness probe runs "redis-cli ping" with a delay of 5, a period of 10 and a timeout of 3 seconds

    @long @waits
    Scenario: a frozen Redis leaves the Service and is restarted in time
      Given Redis runs
      When Redis is frozen
      Then the pod leaves the Service within the time that its readiness probe allows
      And the container is restarted within the time that its liveness probe and grace period allow
      And Redis is ready within the time that its probes and grace period allow

  @BUS-8
  Rule: Redis runs as user 999, never as root, and cannot gain privileges
    Section "Redis Deployment".

    @shared
    Scenario: the process runs as that user and cannot gain privileges
      Given Redis runs
      And runAsUser is enforced
      Then the process of Redis runs as user 999
      And it cannot gain privileges

    Scenario: the manifests forbid root
      Given the manifests
      Then Redis must not run as root and must not escalate its privileges

  @BUS-9
  Rule: Redis is reachable only inside the cluster
    Section "Redis Service": never exposed outside.

    Scenario: no object exposes Redis
      Given the manifests
      Then no object exposes Redis outside the cluster

  @BUS-10
  Rule: Redis answers at redis:6379 and redis.agentsmith.svc.cluster.local:6379, and the Secret has its address
    Sections "Redis Service", "Connection String".

    @shared
    Scenario Outline: <host> answers from another pod
      Given Redis runs
      Then PING from a client pod to "<host>" port 6379 is answered with PONG

      Examples:
        | host                               |
        | redis                              |
        | redis.agentsmith.svc.cluster.local |

    @shared
    Scenario: Redis answers at the address in the Secret
      Given Redis runs
      Then the key "redis-url" of the secret "agentsmith-secrets" is "redis://redis:6379"
      And PING from a client pod to that address is answered with PONG

  @BUS-11
  Rule: A full Redis evicts the least recently used keys and keeps accepting writes
    Section "maxmemory-policy: allkeys-lru". "Old stream entries are evicted" is wrong: Redis evicts whole keys.

    Scenario: most evicted keys were idle
      Given Redis runs
      When keys are written until more than 1000 have been evicted, while half of the keys are read again and again
      Then no write was refused
      And at least 80 percent of the evicted keys had been idle
      And used memory exceeds maxmemory by at most one value

    @variant
    Scenario: streams are evicted whole, never in part
      Given Redis runs
      When streams are written until more than 1000 keys have been evicted
      Then each stream is whole or gone

  @BUS-12
  Rule: A job's stream expires after two hours, and is deleted when the job ends
    Section "No PersistentVolume".

    @shared
    Scenario: the first entry sets the TTL, and later entries do not renew it
      Given Redis runs
      And the dispatcher is ready
      When a job is in flight
      Then its stream has a time to live of at most 7200 seconds, which later entries do not renew
      And its stream was given at least 7200 seconds to live

    @shared
    Scenario: the stream is gone when the job is done
      Given Redis runs
      And the dispatcher is ready
      When a job has completed
      Then its stream is gone

  @BUS-13
  Rule: The base lists its nine resources, and apply -k overlays/dev deploys a Redis that answers
    Sections "Registering in Kustomize Base", "Verification".

    Scenario: the base lists the nine resources
      Given the manifests
      Then the kustomization "base" lists
        | resource                       |
        | namespace.yaml                 |
        | redis/deployment.yaml          |
        | redis/service.yaml             |
        | dispatcher/deployment.yaml     |
        | dispatcher/service.yaml        |
        | rbac/serviceaccount.yaml       |
        | rbac/role.yaml                 |
        | rbac/rolebinding.yaml          |
        | configmap/agentsmith-config.yaml |

    @deploys
    Scenario: Redis answers in the dev overlay
      When the variant "dev" is applied
      Then every pod has its ServiceAccount, ConfigMaps and Secrets
      And Redis is ready within 60 seconds
      And PING from a client pod to "redis" port 6379 is answered with PONG

  @BUS-14
  Rule: Persistence can be added later with an append-only file and a claim
    Section "No PersistentVolume": "one config change". That alone is not enough: user 999 cannot write to a volume that root owns, and a rollout runs two Redis.

    @variant
    Scenario: only the document's change is made, and root owns the volume
      Given a cluster whose new volumes belong to root
      When the manifests are applied with the document's change alone
      Then Redis does not start for lack of permission, unless it runs as root or has an fsGroup

    @variant
    Scenario Outline: the variant with persistence keeps the streams when the Redis pod is <fault>
      Given a cluster whose new volumes belong to root
      And Redis runs from the variant "persistence"
      And clients have written streams
      When Redis is <fault>
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost

      Examples:
        | fault   |
        | deleted |
        | killed  |

    Scenario: the variant's rollout never runs two Redis
      Given Redis runs from the variant "persistence"
      And clients keep writing streams
      When Redis is rolled out
      Then no two Redis served at the same time
      And no acknowledged writes are lost

  @BUS-15
  Rule: A single replica has no failover
    Section "Single Replica".

    Scenario: the bus is down until the pod is back
      Given Redis runs
      And clients keep writing streams
      When Redis is deleted
      Then Redis is ready within 60 seconds
      And only one Redis answered at any time
      And clients were without Redis until the new pod was ready
