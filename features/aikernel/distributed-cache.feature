Feature: Redis as the distributed cache of AIKernel
  The guarantees of the document "Redis Distributed Cache": three Redis pods, of which one may fail, and Sentinels that replace a failed master.
  The tag `if:runbook:ID` needs that block in the README. `if:reference` marks a test of the document itself, which needs the manifests in k8s/.
  The tag `variant` marks a further way to try a guarantee. In a step, a variant is an overlay of the manifests.
  Steps after "the rest is only recommended" go beyond the document, and give warnings.
  A `Given` after a `When` is a precondition that another Rule promises. If it fails, this Rule is blocked and not violated.

  @HA-1
  Rule: Redis 7.2 or later runs with one master and two replicas
    Section "Architecture".

    @shared
    Scenario: each Redis reports its version
      Given Redis runs
      Then every Redis has version "7.2" or later

    @shared
    Scenario: two replicas are connected to the master
      Given Redis runs
      Then there is one master with 2 replicas

  @HA-2 @deploys
  Rule: One apply deploys it, and each pod answers under its own name
    Sections "Deploy Redis Cluster", "Connection Configuration".
    The prerequisite of Kubernetes 1.24 or later is not tested: a run knows only the version of its target. To try an old one, run on such a cluster.

    @shared
    Scenario Outline: <host> answers from another pod
      Given Redis runs
      Then PING from a client pod to "<host>" port 6379 is answered with PONG

      Examples:
        | host                                              |
        | redis-0.redis-headless.aikernel.svc.cluster.local |
        | redis-1.redis-headless.aikernel.svc.cluster.local |
        | redis-2.redis-headless.aikernel.svc.cluster.local |

  @HA-3
  Rule: The Sentinels agree on one master, with a majority as quorum
    Sections "Quick Start > Check Sentinel Status", "Troubleshooting > Check Sentinel Status".

    @shared
    Scenario: each Sentinel reports the master and knows the others
      Given Redis runs
      Then all Sentinels agree on the master and know each other
      And the quorum is a majority of the Sentinels

  @HA-4
  Rule: When the master fails, the Sentinels agree on one new master that accepts writes
    Sections "Architecture", "Manual Failover".
    Our example: the quorum is 2 of 3, and a master counts as down after 5 seconds. The document gives no Sentinel settings.

    Scenario Outline: the master is <fault> and stays down
      Given Redis runs
      And clients keep writing keys
      When the master is <fault>
      Then another Redis is master within the time that the Sentinel settings allow
      And clients can write again within that time
      And no write is lost except the last ones to the old master

      Examples:
        | fault   |
        | stopped |

      @variant
      Examples:
        | fault  |
        | frozen |

    Scenario Outline: the master is <fault> and restarts
      The master may be back before the Sentinels mark it as down. Whichever Redis is master then must have the data.

      Given Redis runs
      And clients have written keys
      And clients keep writing keys
      When the master is <fault>
      Then there is a master again within the time that the Sentinel settings allow
      And clients can write again within that time
      And no write is lost except the last ones to the old master

      @killed @demo
      Examples:
        | fault  |
        | killed |

      Examples:
        | fault   |
        | deleted |

      @variant
      Examples:
        | fault         |
        | terminated    |
        | force-deleted |

    @variant
    Scenario: the new master fails too, while the first one comes back
      Given Redis runs
      And clients keep writing keys
      When the master is stopped
      Then another Redis is master within the time that the Sentinel settings allow
      When the fault is healed
      And the fault lasts for 10 seconds
      And the master is frozen
      Then another Redis is master within the time that the Sentinel settings allow
      And no write is lost except the last ones to the old master

    @long @disruptive @variant
    Scenario: the node of the master is lost
      Given Redis runs
      And clients keep writing keys
      When the node of the master is lost
      Then another Redis is master within the time that the Sentinel settings allow
      And clients can write again within that time
      And no write is lost except the last ones to the old master

  @HA-5
  Rule: Without a quorum there is no failover
    Section "Common Issues": verify quorum settings.
    Our example: the quorum is 2 of 3, and a master counts as down after 5 seconds. The document gives no Sentinel settings.

    @demo
    Scenario: the master fails while the Sentinels cannot reach each other
      Given Redis runs
      When the Sentinels are cut off from each other
      And the master is frozen
      Then the same Redis stays master for twice as long as a failover takes
      When the network partition is healed
      Then another Redis is master within the time that the Sentinel settings allow

    @variant
    Scenario Outline: the master is <fault> while the Sentinels cannot reach each other
      Given Redis runs
      When the Sentinels are cut off from each other
      And the master is <fault>
      Then the same Redis stays master for twice as long as a failover takes

      Examples:
        | fault    |
        | stopped  |
        | isolated |

    @variant
    Scenario: the master fails while another Sentinel is stopped
      Given Redis runs
      When a Sentinel is stopped
      And the master is stopped
      Then the same Redis stays master for twice as long as a failover takes

    @variant
    Scenario: only one Sentinel cannot reach a healthy master
      Given Redis runs
      When one Sentinel is cut off from the healthy master
      Then the same Redis stays master for twice as long as a failover takes

    @variant
    Scenario: a replica and its Sentinel are cut off from all others
      Given Redis runs
      And clients keep writing keys
      When a replica is isolated
      Then the same Redis stays master for twice as long as a failover takes
      When the fault is healed
      Given there is one master with 2 replicas
      Then master and replicas have every acknowledged write

  @HA-6
  Rule: A short pause of the master causes no failover
    Section "Architecture" promises only "automatic failover". A needless one interrupts clients and can lose writes.
    Added by us: "the same Redis stays master", "have every acknowledged write".

    Scenario: the master is frozen briefly
      Given Redis runs
      When the master is frozen for half of down-after-milliseconds
      Then the same Redis stays master for twice as long as a failover takes

    @variant
    Scenario: the network drops packets
      Given Redis runs
      And clients keep writing keys
      When one packet in 10 is lost between the Redis and Sentinels
      Then the same Redis stays master for twice as long as a failover takes
      When the fault is healed
      Given there is one master with 2 replicas
      Then master and replicas have every acknowledged write

  @HA-7
  Rule: The old master rejoins as a replica and catches up
    Section "Architecture" promises three nodes, but does not say how they come back. Without this, a second failover may find no replica.
    Added by us: "every Sentinel names the new master", "the old master rejoins".

    Scenario: the old master restarts after a failover
      The master is frozen first, because a killed one may be back before the Sentinels mark it as down.

      Given Redis runs
      And clients keep writing keys
      When the master is frozen
      Given another Redis is master within the time that the Sentinel settings allow
      Then every Sentinel names the new master
      When the old master is killed
      Then the old master rejoins as a replica and has every acknowledged write

  @HA-8
  Rule: An isolated master stops accepting writes within a limited time
    Section "Architecture" promises a failover, but says nothing of a partition. The writes that the isolated master accepts are lost, but no others.
    Added by us: "the isolated master refuses writes", "no write is lost except".
    Our example: Redis has min-replicas-to-write, which the document does not mention.

    Scenario: clients still reach the isolated master
      Given Redis runs
      And clients keep writing keys
      When the master is isolated
      Then the isolated master refuses writes after min-replicas-max-lag
      Given another Redis is master within the time that the Sentinel settings allow
      When the fault is healed
      Given there is one master with 2 replicas
      Then no write is lost except the last ones to the old master

    @variant
    Scenario: the isolated master leaves the Service
      Given Redis runs
      When the master is isolated
      Then the isolated master refuses writes after min-replicas-max-lag
      And the rest is only recommended
      And the pod leaves the Service within the time that its readiness probe allows

  @HA-9
  Rule: Two masters accept writes at the same time for at most 12 seconds
    Section "Architecture".
    Added by us: "for at most 12 seconds".

    Scenario: the master is isolated for longer than the default lag
      The document gives no bound. By default Redis allows a lag of 10 seconds, and it needs up to 2 more to notice.

      Given Redis runs
      When the master is isolated
      Given another Redis is master within the time that the Sentinel settings allow
      When the fault lasts for 14 seconds
      And the fault is healed
      Given there is one master with 2 replicas
      Then two masters accepted writes at the same time for at most 12 seconds
      And the rest is only recommended
      And two masters accepted writes at the same time for at most 2 seconds

  @HA-10
  Rule: Pods are spread over nodes
    Section "Architecture": pod anti-affinity.

    @shared
    Scenario: each Redis runs on its own node
      Given Redis runs
      Then no two Redis run on the same node

    Scenario: the manifests ask for the spread
      Given the manifests
      Then the manifests ask to spread the Redis pods

    @disruptive @variant
    Scenario: too few nodes are left
      Given the rest is only recommended
      When only 2 nodes are schedulable
      And the manifests are applied
      Then a Redis pod is Pending because of its anti-affinity
      When every node is schedulable again
      Then Redis is ready within 120 seconds

  @HA-11
  Rule: A disruption budget keeps two pods available
    Section "Architecture".

    Scenario: two Redis pods are evicted at once
      Given Redis runs
      And there is one master with 2 replicas
      When a Redis is evicted
      Then the eviction of a second Redis is refused

    @long @disruptive @variant
    Scenario: all nodes are drained, and the data survives
      Given Redis runs
      And clients have written keys
      When the nodes that run Redis are drained, one after the other
      Then no acknowledged writes are lost

    @long @disruptive @variant
    Scenario: all nodes are drained while clients write
      Given Redis runs
      And clients keep writing keys
      And the rest is only recommended
      When the nodes that run Redis are drained, one after the other
      Then no acknowledged writes are lost

  @HA-12
  Rule: Each pod has its own 10Gi volume, and keeps it after a restart
    Sections "Architecture", "Prerequisites". Any storage class passes, because the document allows another one in place of fast-ssd.

    Scenario: a pod is deleted
      Given Redis runs
      Then each Redis has a claim of its own for "10Gi"
      When Redis is deleted
      Given there is one master with 2 replicas
      Then each Redis has the same claim as before

  @HA-13
  Rule: Each persistence mode keeps or loses data as the document says
    Section "Persistence Trade-offs". Only the power cut drops unsynced data. The other scenarios stop the processes and keep the disks.

    @shared
    Scenario: snapshots and the append-only file are on
      Given Redis runs
      Then Redis takes a snapshot after 60 seconds if 10000 keys changed
      And the setting "appendonly" of the master is "yes"
      And the rest is only recommended
      And there is no finding "appendfsync-no"

    @disruptive
    Scenario: the whole cluster restarts
      Given Redis runs
      And clients have written keys
      When the whole cluster is stopped and started
      Given there is one master with 2 replicas
      Then no acknowledged writes are lost

    @disruptive @variant
    Scenario: the whole cluster restarts without persistence
      Given Redis runs from the variant "no-persistence"
      And clients have written keys
      When the whole cluster is stopped and started
      Given there is one master with 2 replicas
      Then all acknowledged writes are lost

    @variant
    Scenario: appendfsync always can be turned on
      Given Redis runs from the variant "appendfsync-always"
      Then the setting "appendfsync" of the master is "always"

    @long @disruptive @variant
    Scenario: with appendfsync always a power cut loses nothing
      Given the power can be cut
      And Redis runs from the variant "appendfsync-always"
      And clients have written keys and streams
      When "power-cut" happens to it
      Then no write that was acknowledged before or during the event is lost

  @HA-14
  Rule: Every Redis requires the password, which is in a file with restricted permissions
    Sections "Generate Secure Password", "Update Secret", "Authentication".
    The document says 0400, but with an fsGroup Kubernetes turns that into 0440. So any mode passes that keeps other users out.

    @shared
    Scenario: the password is required, and mounted from a Secret
      Given Redis runs
      Then every Redis refuses clients without the password
      And the password's Secret is mounted with a restricted mode
      And the rest is only recommended
      And the password is in a file that other users cannot read
      And the password is not a placeholder

    @if:reference @variant
    Scenario: the Quick Start puts the placeholder password back
      Its second step may create the Secret by hand. Its third then applies the Secret of the manifests over that one.
      The namespace is created first here: the document does that too late for the Secret.

      Given the manifests
      When the document's commands are run
        """
        kubectl create namespace aikernel --dry-run=client -o yaml | kubectl apply -f -
        kubectl create secret generic redis-password \
          --from-literal=password="$(openssl rand -base64 32)" \
          --namespace=aikernel \
          --dry-run=client -o yaml | kubectl apply -f -
        """
      And the manifests are applied
      Then Redis is ready within 120 seconds
      When "PING" is sent to each Redis with the password "CHANGE_ME_IN_PRODUCTION"
      Then each answer is "PONG"
      And this refutes the document: "after kubectl create secret, apply -k puts the placeholder password back; edit the file instead"

    @variant
    Scenario: the password is generated as the document says
      Given Redis runs with a base64 password
      Then there is one master with 2 replicas
      And the rest is only recommended
      And each exporter says that its Redis is up

    @variant
    Scenario: the password has special characters
      Given the rest is only recommended
      And Redis runs with a password full of special characters
      Then there is one master with 2 replicas

  @HA-15
  Rule: The network policy allows only catalog-api and Prometheus in, and only Redis and DNS out; failover still works
    Section "Network Policies". The policy must also admit the Redis pods, or replication fails. All other scenarios run with the policy too.
    Our example: the policy also admits the Redis pods, and Prometheus only on port 9121.

    Scenario: catalog-api, Prometheus and other pods connect
      Given Redis runs
      Then there is one master with 2 replicas
      And only "catalog-api" and Prometheus reach the Redis pods
      And no Redis pod reaches a pod in namespace "aikernel" with the label "app: unrelated"
      And the rest is only recommended
      And new connections reach each Redis pod as listed
        | namespace  | label                              | port | comes through |
        | aikernel   | app: catalog-api                   | 9121 | no            |
        | monitoring | app.kubernetes.io/name: prometheus | 6379 | no            |

  @HA-19
  Rule: TLS can be turned on
    Section "TLS/SSL". The document's Secret has no CA certificate, which a replica needs to verify its master.

    @long @if:reference @variant
    Scenario: Redis does not start with only the document's Secret
      Given a certificate for Redis is in "path/to/cert.pem", and its key in "path/to/key.pem"
      When the document's commands are run
        """
        kubectl create secret tls redis-tls \
          --cert=path/to/cert.pem \
          --key=path/to/key.pem \
          --namespace=aikernel
        """
      And TLS is turned on without a CA certificate
      Then Redis does not start, and logs "tls-ca-cert-file or tls-ca-cert-dir must be specified"
      And this refutes the document: "a certificate and a key are not enough for TLS; Redis also needs a CA certificate"

    @long @if:runbook:tls @variant
    Scenario: turning on TLS with the runbook keeps the data
      Given Redis runs
      And clients have written keys
      When the runbook's "tls-certificates" procedure is run
      And the runbook's "tls" procedure is run
      Then master and replicas have every acknowledged write

    Scenario: connections without TLS are refused
      Given Redis has a certificate
      And Redis runs from the variant "tls"
      Then there is one master with 2 replicas
      And no Redis and no Sentinel answers without TLS
      And each exporter says that its Redis is up

    @variant
    Scenario: failover works with TLS
      Given Redis has a certificate
      And Redis runs from the variant "tls"
      And clients keep writing keys
      When the master is stopped
      Then another Redis is master within the time that the Sentinel settings allow
      And clients can write again within that time
      And no write is lost except the last ones to the old master

  @HA-20
  Rule: Redis scales to five pods, and the number of Sentinels stays odd
    Section "Scaling".

    Scenario: the number of Sentinels is odd
      Given the manifests
      Then an odd number of Sentinels watches the master

    @unless:runbook:scale-to-five
    Scenario: the document's command adds two replicas
      Given a cluster with 5 nodes
      And Redis runs
      When the document's procedure is run
        """
        kubectl scale $WORKLOAD --replicas=5 -n $NAMESPACE
        """
      Then there is one master with 4 replicas
      And the rest is only recommended
      And the quorum is a majority of the Sentinels
      And the budget keeps a majority of 5 available
      When the document's procedure is run
        """
        kubectl scale $WORKLOAD --replicas=3 -n $NAMESPACE
        """
      Then all Sentinels agree on the master and know each other

    Scenario: five pods start together
      Given a cluster with 5 nodes
      And Redis runs from the variant "five"
      Then there is one master with 4 replicas
      And the rest is only recommended
      And the quorum is a majority of the Sentinels
      And the budget keeps a majority of 5 available

    @long @if:runbook:scale-to-five @if:runbook:scale-to-three @variant
    Scenario: the runbook scales to five and back to three
      Given a cluster with 5 nodes
      And Redis runs
      When the runbook's "scale-to-five" procedure is run
      Then there is one master with 4 replicas
      And the quorum is a majority of the Sentinels
      And the budget keeps 3 of 5 available
      Given clients keep writing keys
      When the runbook's "scale-to-three" procedure is run
      Then there is one master with 2 replicas
      And the quorum is a majority of the Sentinels
      And the budget keeps 2 of 3 available
      And no acknowledged writes are lost

  @HA-21
  Rule: A backup made with BGSAVE and kubectl cp can be restored
    Sections "Backup", "Restore". BGSAVE only starts a snapshot, so the document's copy may come too early.

    @unless:runbook:restore
    Scenario: the document's backup and restore lose nothing
      Given Redis runs
      And clients have written keys
      When the document's procedure is run
        """
        kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI BGSAVE
        """
      And "INFO persistence" is sent to the master
      Then the field "rdb_changes_since_last_save" of the answer is 0 within 20 seconds
      When the document's procedure is run
        """
        kubectl cp $NAMESPACE/$REDIS_POD:$DUMP ./backup/dump.rdb -c $REDIS_CONTAINER
        """
      Then a new Redis that loads "backup/dump.rdb" has every acknowledged write
      When everything is deleted by FLUSHALL
      And the document's procedure is run
        """
        kubectl cp ./backup/dump.rdb $NAMESPACE/$REDIS_POD:$DUMP -c $REDIS_CONTAINER
        kubectl delete pod $REDIS_POD -n $NAMESPACE
        """
      Given there is one master with 2 replicas
      Then the restore brings back every acknowledged write

    @if:reference @side-check
    Scenario: the document's backup is complete, but its restore brings nothing back
      Given Redis runs
      And clients have written keys
      When the document's procedure is run
        """
        kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI BGSAVE
        """
      And "INFO persistence" is sent to the master
      Then the field "rdb_changes_since_last_save" of the answer is 0 within 20 seconds
      When the document's procedure is run
        """
        kubectl cp $NAMESPACE/$REDIS_POD:$DUMP ./backup/dump.rdb -c $REDIS_CONTAINER
        """
      Then a new Redis that loads "backup/dump.rdb" has every acknowledged write
      When everything is deleted by FLUSHALL
      And the document's procedure is run
        """
        kubectl cp ./backup/dump.rdb $NAMESPACE/$REDIS_POD:$DUMP -c $REDIS_CONTAINER
        kubectl delete pod $REDIS_POD -n $NAMESPACE
        """
      Given there is one master with 2 replicas
      Then all acknowledged writes are lost
      And this refutes the document: "copying dump.rdb into a running pod restores nothing; the runbook has a restore that works"

    @if:runbook:restore
    Scenario: the runbook's backup and restore lose nothing
      Given Redis runs
      And clients have written keys
      And a snapshot of the master takes 3 seconds, as that of a large cache does
      When the runbook's "backup" procedure is run
      And everything is deleted by FLUSHALL
      And the runbook's "restore" procedure is run
      Then master and replicas have every acknowledged write

  @HA-22
  Rule: A manual failover works
    Section "Manual Failover".

    Scenario: the document's command loses only the last writes to the old master
      Given Redis runs
      And clients keep writing keys
      When the document's procedure is run
        """
        kubectl exec -n $NAMESPACE $SENTINEL_POD -c $SENTINEL_CONTAINER -- \
          $SENTINEL_CLI sentinel failover $SENTINEL_MASTER
        """
      Then another Redis is master within the time that the Sentinel settings allow
      And no write is lost except the last ones to the old master

    @if:runbook:failover @variant
    Scenario: the runbook's failover loses nothing
      Given Redis runs
      And clients keep writing keys
      When the runbook's "failover" procedure is run
      Then another Redis is master within the time that the Sentinel settings allow
      And no acknowledged writes are lost

  @HA-25
  Rule: A single Redis works, but has no failover
    Section "Cost Optimization".

    Scenario: clients wait while Redis restarts
      Given Redis runs from the variant "single"
      And clients keep writing keys
      When Redis is deleted
      Then Redis is ready within the time that its probes and grace period allow
      And clients were without Redis until the new pod was ready
      And no acknowledged writes are lost

  @HA-26
  Rule: As written, the tuning snippets stop Redis; without their comments it evicts keys and rewrites its file
    Section "Performance Tuning".

    @if:reference @variant
    Scenario: Redis does not start with the snippets as they are written
      Redis reads a comment after a setting as more arguments.

      When the manifests are applied with these settings
        """
        maxmemory 4gb  # For larger datasets
        maxmemory-policy allkeys-lru  # Or allkeys-lfu for frequency-based eviction
        """
      Then Redis does not start, and logs ">>> 'maxmemory 4gb  # For larger datasets'"
      And this refutes the document: "Redis does not start with the tuning snippets, because a comment may not follow a setting"

    @shared
    Scenario: Redis evicts keys before its container is full
      The refutation is true of any Redis. The scenario above shows it on the example manifests.

      Given Redis runs
      Then maxmemory is below the memory limit of its container
      And this refutes the document: "Redis does not start with the tuning snippets, because a comment may not follow a setting"

    Scenario Outline: <policy> keeps the keys that are in use
      maxmemory is small here, so the replication backlog must be small too.

      Given Redis runs with these settings
        """
        maxmemory 60mb
        maxmemory-policy <policy>
        repl-backlog-size 1mb
        """
      When keys are written until more than 300 have been evicted, while half of the keys are read again and again
      Then no write was refused
      And at most 10 percent of the evicted keys were in use

      Examples:
        | policy      |
        | allkeys-lru |
        | allkeys-lfu |

    @variant
    Scenario: the append-only file does not grow without limit
      Given Redis runs with these settings
        """
        auto-aof-rewrite-min-size 64mb
        """
      When the same keys are overwritten again and again
      Then the append-only file is rewritten and shrinks

  @HA-27
  Rule: After the pods restart one by one, each Sentinel still knows exactly two others
    Section "Common Issues".

    @long @waits
    Scenario: each pod is deleted in turn
      Given Redis runs
      When each Redis pod is deleted, one after the other
      Then all Sentinels agree on the master and know each other
