Feature: Redis as the distributed cache of AIKernel
  What the document "Redis Distributed Cache" promises: three Redis, of which one may be lost, and Sentinels that put another master in its place.
  The tag `if:runbook:ID` needs that block in the README. `if:reference` marks a test of the document itself, which needs the manifests in k8s/.

  @HA-1
  Rule: Redis 7.2 or later, one master and two replicas
    Section "Architecture".

    @shared
    Scenario: each Redis says which version it is
      Given Redis runs
      Then every Redis has version "7.2" or later

    @shared
    Scenario: one is master and two follow it
      Given Redis runs
      Then one Redis is master and 2 follow it

  @HA-2 @deploys
  Rule: One apply deploys it, and each pod answers under its own name
    Sections "Deploy Redis Cluster", "Connection Configuration".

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
    Scenario: each names it and knows the others
      Given Redis runs
      Then every Sentinel names the same master and knows all others
      And their quorum is a majority of the Sentinels

  @HA-4
  Rule: When the master dies there is one new master, writable, and all Sentinels agree
    Sections "Architecture", "Manual Failover".

    Scenario Outline: <lost>
      Given Redis runs
      And clients keep writing keys
      When the master is <fault>
      Then another Redis is master within the time that the Sentinels' settings give
      And clients write to it again within that time
      And nothing is lost that the new master acknowledged

      Examples:
        | lost                        | fault   |
        | the master's pod stays away | stopped |

      @variant
      Examples:
        | lost                 | fault  |
        | the master is frozen | frozen |

    Scenario Outline: <restart>
      The master may be back before the Sentinels miss it. Whichever Redis is master then must have the data.

      Given Redis runs
      And clients have written keys
      And clients keep writing keys
      When the master is <fault>
      Then there is a master again within the time that the Sentinels' settings give
      And clients write to it again within that time
      And nothing is lost that the new master acknowledged

      @killed @demo
      Examples:
        | restart                          | fault  |
        | the master's container is killed | killed |

      @variant
      Examples:
        | restart                              | fault         |
        | the master's container is terminated | terminated    |
        | the master's pod is deleted          | deleted       |
        | the master's pod is deleted by force | force-deleted |

    @variant
    Scenario: the new master dies as well, while the first one comes back
      Given Redis runs
      And clients keep writing keys
      When the master is stopped
      Then another Redis is master within the time that the Sentinels' settings give
      When the fault is healed
      And the fault lasts for 10 seconds
      And the master is frozen
      Then another Redis is master within the time that the Sentinels' settings give
      And nothing is lost that the new master acknowledged

    @long @disruptive @variant
    Scenario: the node that runs the master is lost
      Given Redis runs
      And clients keep writing keys
      When the node of the master is lost
      Then another Redis is master within the time that the Sentinels' settings give
      And clients write to it again within that time
      And nothing is lost that the new master acknowledged

  @HA-5
  Rule: Without a quorum there is no failover
    Section "Common Issues": verify quorum settings.

    Scenario: no Sentinel reaches another when the master dies
      Given Redis runs
      When the Sentinels are cut off from each other
      And the master is frozen
      Then the same Redis stays master for twice as long as a failover takes
      When every link is open again
      Then another Redis is master within the time that the Sentinels' settings give

    @variant
    Scenario: one Sentinel alone misses a master that is healthy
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
      Given one Redis is master and 2 follow it
      Then master and replicas have every acknowledged write

  @HA-6
  Rule: A short silence of the master causes no failover
    Section "Architecture": automatic failover.

    @demo
    Scenario: the master stands still for a moment
      Given Redis runs
      When the master stands still for half of the time after which it counts as down
      Then the same Redis stays master for twice as long as a failover takes

    @variant
    Scenario: packets are lost on their way
      Given Redis runs
      And clients keep writing keys
      When one packet in 10 is lost between the Redis and Sentinels
      Then the same Redis stays master for twice as long as a failover takes
      When the fault is healed
      Given one Redis is master and 2 follow it
      Then master and replicas have every acknowledged write

  @HA-7
  Rule: The old master returns as a replica and catches up
    Section "Architecture".

    @demo
    Scenario: it restarts after it was replaced
      A master that is only killed may be back before the Sentinels miss it.

      Given Redis runs
      And clients keep writing keys
      When the master is frozen
      Given another Redis is master within the time that the Sentinels' settings give
      Then every Sentinel names the new master
      When the old master is killed
      Then the old master comes back as a replica and has what clients wrote

  @HA-8
  Rule: A master cut off from the majority stops acknowledging in bounded time
    Section "Architecture". Clients on its side lose what it acknowledged until then; nothing else is lost.

    Scenario: clients still reach it
      Given Redis runs
      And clients keep writing keys
      When the master is isolated
      Then it stops acknowledging within the lag that it allows its replicas
      Given another Redis is master within the time that the Sentinels' settings give
      When the fault is healed
      Given one Redis is master and 2 follow it
      Then nothing is lost that the new master acknowledged

    @variant
    Scenario: it leaves the Service
      Given Redis runs
      When the master is isolated
      Then it stops acknowledging within the lag that it allows its replicas
      And the rest is only recommended
      And it leaves the Service within the time that its readiness probe gives

  @HA-9
  Rule: Never are two masters writable for longer than that bound
    Section "Architecture".

    Scenario: the master is cut off for longer than the default lag
      The document gives no bound. By default Redis allows a lag of 10 seconds, and it needs up to 2 more to notice.

      Given Redis runs
      When the master is isolated
      Given another Redis is master within the time that the Sentinels' settings give
      When the fault lasts for 14 seconds
      And the fault is healed
      Given one Redis is master and 2 follow it
      Then never were two masters writable for longer than 12 seconds
      And the rest is only recommended
      And never were two masters writable for longer than 2 seconds

  @HA-10
  Rule: Pods are spread over nodes
    Section "Architecture": pod anti-affinity.

    @shared
    Scenario: each has a node of its own
      Given Redis runs
      Then no two Redis run on the same node

    Scenario: that is not left to chance
      Given the manifests
      Then the manifests ask to spread the Redis pods

    @disruptive @variant
    Scenario: too few nodes are left
      Given the rest is only recommended
      When only 2 nodes take pods
      And the manifests are applied
      Then a Redis waits for a node of its own
      When every node takes pods again
      Then Redis is ready within 120 seconds

  @HA-11
  Rule: A disruption budget keeps two available
    Section "Architecture".

    Scenario: a second Redis is to be evicted
      Given Redis runs
      And one Redis is master and 2 follow it
      When a Redis is evicted
      Then no other Redis may be evicted while it is away

    @long @disruptive @variant
    Scenario: all nodes are drained, and the data stays
      Given Redis runs
      And clients have written keys
      When the nodes that run Redis are drained, one after the other
      Then no acknowledged writes are lost

    @long @disruptive @variant
    Scenario: all nodes are drained, as for an upgrade
      Given Redis runs
      And clients keep writing keys
      And the rest is only recommended
      When the nodes that run Redis are drained, one after the other
      Then no acknowledged writes are lost

  @HA-12
  Rule: Each pod has 10Gi of its own on fast-ssd, also after a restart
    Sections "Architecture", "Prerequisites".

    Scenario: a pod is deleted, on fast-ssd or the class that replaces it
      Given Redis runs
      Then each Redis has a claim of its own for "10Gi"
      When Redis is deleted
      Given one Redis is master and 2 follow it
      Then each Redis has the claim that it had

  @HA-13
  Rule: Snapshots and append-only file keep what the document says, and lose what it says
    Section "Persistence Trade-offs". Only the power cut drops what was not synced; elsewhere each process ends and its disk stays.

    @shared
    Scenario: snapshots and the append-only file are on
      Given Redis runs
      Then Redis takes a snapshot after 60 seconds if 10000 keys changed
      And Redis answers CONFIG GET "appendonly" with "yes"
      And the rest is only recommended
      And there is no finding "appendfsync-no"

    @disruptive
    Scenario: all nodes lose their power at once
      Given Redis runs
      And clients have written keys
      When the whole cluster is stopped and started
      Given one Redis is master and 2 follow it
      Then no acknowledged writes are lost

    @disruptive @variant
    Scenario: the same without persistence
      Given Redis runs from the variant "no-persistence"
      And clients have written keys
      When the whole cluster is stopped and started
      Given one Redis is master and 2 follow it
      Then all acknowledged writes are lost

    @variant
    Scenario: each write can be on disk before its answer
      Given Redis runs from the variant "appendfsync-always"
      Then Redis answers CONFIG GET "appendfsync" with "always"

    @long @disruptive @variant
    Scenario: with appendfsync always a power cut loses nothing
      Given the power can be cut
      And Redis runs from the variant "appendfsync-always"
      And clients have written to it
      When "power-cut" happens to it
      Then no write that was acknowledged before or during the event is lost

  @HA-14
  Rule: Every Redis wants the password, from a file with a restricted mode
    Sections "Generate Secure Password", "Update Secret", "Authentication". Kubernetes adds the group of the pod to the file's mode: 0440 where the manifest says 0400.

    @shared
    Scenario: it is required, and mounted from a Secret
      Given Redis runs
      Then every Redis refuses clients without the password
      And the password's Secret is mounted with a restricted mode
      And the rest is only recommended
      And the password lies in a file that others cannot read
      And the password is no placeholder

    @variant
    Scenario: it is generated as the document says
      Given Redis runs with a base64 password
      Then one Redis is master and 2 follow it
      And the rest is only recommended
      And each exporter says that its Redis is up

    @variant
    Scenario: it may be anything
      Given the rest is only recommended
      And Redis runs with a password full of special characters
      Then one Redis is master and 2 follow it

  @HA-15
  Rule: Only catalog-api and Prometheus come in, only Redis and DNS go out, and failover works under it
    Section "Network Policies". Literally refuted: Redis itself must come in too, or nothing is replicated. Every other scenario runs under the policy.

    Scenario: catalog-api, Prometheus and other pods connect
      Given Redis runs
      Then one Redis is master and 2 follow it
      And only "catalog-api" and Prometheus reach the Redis pods
      And no Redis pod reaches one of "aikernel" with the label "app: unrelated"
      And the rest is only recommended
      And new connections reach each Redis pod as listed
        | namespace  | label                              | port | comes through |
        | aikernel   | app: catalog-api                   | 9121 | no            |
        | monitoring | app.kubernetes.io/name: prometheus | 6379 | no            |

  @HA-19
  Rule: TLS can be turned on
    Section "TLS/SSL". Its Secret holds no authority's certificate, by which each Redis knows whom it follows.

    @long @if:reference @variant
    Scenario: with the document's Secret alone it does not start
      Given a certificate for Redis lies in "path/to/cert.pem", and its key in "path/to/key.pem"
      When the document's commands are carried out
        """
        kubectl create secret tls redis-tls \
          --cert=path/to/cert.pem \
          --key=path/to/key.pem \
          --namespace=aikernel
        """
      And TLS is turned on with what that Secret holds
      Then Redis does not start, and says "tls-ca-cert-file or tls-ca-cert-dir must be specified"
      And this refutes the document: "a certificate and a key are not enough for TLS; Redis also needs a CA certificate"

    @long @if:runbook:tls @variant
    Scenario: the runbook's way keeps the data
      Given Redis runs
      And clients have written keys
      When the runbook's "tls-certificates" is carried out
      And the runbook's "tls" is carried out
      Then master and replicas have every acknowledged write

    Scenario: nobody gets in without it
      Given Redis has a certificate
      And Redis runs from the variant "tls"
      Then one Redis is master and 2 follow it
      And no Redis and no Sentinel answers without TLS
      And each exporter says that its Redis is up

    @variant
    Scenario: the master dies
      Given Redis has a certificate
      And Redis runs from the variant "tls"
      And clients keep writing keys
      When the master is stopped
      Then another Redis is master within the time that the Sentinels' settings give
      And clients write to it again within that time
      And nothing is lost that the new master acknowledged

  @HA-20
  Rule: It scales to five, in odd numbers
    Section "Scaling".

    Scenario: an even number is told
      Given the manifests
      Then an odd number of Sentinels watches the master

    @unless:runbook:scale-to-five
    Scenario: the document's command adds two replicas
      Given a cluster with 5 nodes
      And Redis runs
      When the document's procedure is carried out
        """
        kubectl scale $WORKLOAD --replicas=5 -n $NAMESPACE
        """
      Then one Redis is master and 4 follow it
      And the rest is only recommended
      And their quorum is a majority of the Sentinels
      And the budget keeps a majority of 5 available
      When the document's procedure is carried out
        """
        kubectl scale $WORKLOAD --replicas=3 -n $NAMESPACE
        """
      Then every Sentinel names the same master and knows all others

    Scenario: five pods start together
      Given a cluster with 5 nodes
      And Redis runs from the variant "five"
      Then one Redis is master and 4 follow it
      And the rest is only recommended
      And their quorum is a majority of the Sentinels
      And the budget keeps a majority of 5 available

    @long @if:runbook:scale-to-five @if:runbook:scale-to-three @variant
    Scenario: the runbook's way to five, and back
      Given a cluster with 5 nodes
      And Redis runs
      When the runbook's "scale-to-five" is carried out
      Then one Redis is master and 4 follow it
      And their quorum is a majority of the Sentinels
      And the budget keeps 3 of 5 available
      Given clients keep writing keys
      When the runbook's "scale-to-three" is carried out
      Then one Redis is master and 2 follow it
      And their quorum is a majority of the Sentinels
      And the budget keeps 2 of 3 available
      And no acknowledged writes are lost

  @HA-21
  Rule: A backup by BGSAVE and copy can be brought back
    Sections "Backup", "Restore". BGSAVE only begins a snapshot: the document's copy may come too soon.

    @unless:runbook:restore
    Scenario: the document's backup is complete, and its restore is tried
      Given Redis runs
      And clients have written keys
      When the document's procedure is carried out
        """
        kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI BGSAVE
        """
      And the snapshot is there
      And the document's procedure is carried out
        """
        kubectl cp $NAMESPACE/$REDIS_POD:$DUMP ./backup/dump.rdb -c $REDIS_CONTAINER
        """
      Then a new Redis that loads "backup/dump.rdb" has every acknowledged write
      When everything is deleted by FLUSHALL
      And the document's procedure is carried out
        """
        kubectl cp ./backup/dump.rdb $NAMESPACE/$REDIS_POD:$DUMP -c $REDIS_CONTAINER
        kubectl delete pod $REDIS_POD -n $NAMESPACE
        """
      Given one Redis is master and 2 follow it
      Then the restore brings back every acknowledged write

    @if:reference @side-check
    Scenario: the document's backup is complete, and its restore brings nothing back
      Given Redis runs
      And clients have written keys
      When the document's procedure is carried out
        """
        kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI BGSAVE
        """
      And the snapshot is there
      And the document's procedure is carried out
        """
        kubectl cp $NAMESPACE/$REDIS_POD:$DUMP ./backup/dump.rdb -c $REDIS_CONTAINER
        """
      Then a new Redis that loads "backup/dump.rdb" has every acknowledged write
      When everything is deleted by FLUSHALL
      And the document's procedure is carried out
        """
        kubectl cp ./backup/dump.rdb $NAMESPACE/$REDIS_POD:$DUMP -c $REDIS_CONTAINER
        kubectl delete pod $REDIS_POD -n $NAMESPACE
        """
      Given one Redis is master and 2 follow it
      Then all acknowledged writes are lost
      And this refutes the document: "copying dump.rdb into a running pod restores nothing; the runbook has a restore that works"

    @if:runbook:restore
    Scenario: the runbook's backup and restore bring everything back
      Given Redis runs
      And clients have written keys
      And a snapshot of the master takes 3 seconds, as that of a large cache does
      When the runbook's "backup" is carried out
      And everything is deleted by FLUSHALL
      And the runbook's "restore" is carried out
      Then master and replicas have every acknowledged write

  @HA-22
  Rule: A manual failover works
    Section "Manual Failover".

    Scenario: the document's command costs what the old master still acknowledges
      Given Redis runs
      And clients keep writing keys
      When the document's procedure is carried out
        """
        kubectl exec -n $NAMESPACE $SENTINEL_POD -c $SENTINEL_CONTAINER -- \
          $SENTINEL_CLI sentinel failover $SENTINEL_MASTER
        """
      Then another Redis is master within the time that the Sentinels' settings give
      And nothing is lost that the new master acknowledged

    @if:runbook:failover @variant
    Scenario: the runbook's way loses nothing
      Given Redis runs
      And clients keep writing keys
      When the runbook's "failover" is carried out
      Then another Redis is master within the time that the Sentinels' settings give
      And no acknowledged writes are lost

  @HA-25
  Rule: One replica works and is told to be without failover
    Section "Cost Optimization".

    Scenario: clients wait while it restarts
      Given Redis runs from the variant "single"
      And clients keep writing keys
      When Redis is deleted
      Then Redis serves again within the time that its manifests give
      And clients were without Redis until the new pod was ready
      And no acknowledged writes are lost

  @HA-26
  Rule: The tuning snippets do what they say
    Section "Performance Tuning".

    @if:reference @variant
    Scenario: pasted as they are, they keep Redis from starting
      Behind a setting a comment is taken for more values.

      When the manifests are applied with these settings
        """
        maxmemory 4gb  # For larger datasets
        maxmemory-policy allkeys-lru  # Or allkeys-lfu for frequency-based eviction
        """
      Then Redis does not start, and names the line "maxmemory 4gb  # For larger datasets"
      And this refutes the document: "Redis does not start with the tuning snippets, because a comment may not follow a setting"

    @shared
    Scenario: Redis evicts keys before its container is full
      Given Redis runs
      Then maxmemory is below the memory limit of its container

    Scenario Outline: <policy> keeps what is in use
      In a small store, of which the replicas' backlog must not be a large part.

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
    Scenario: the append-only file does not grow for ever
      Given Redis runs with these settings
        """
        auto-aof-rewrite-min-size 64mb
        """
      When the same keys are overwritten again and again
      Then the append-only file is rewritten without what is gone

  @HA-27
  Rule: Sentinels restarted one by one are still three to each other
    Section "Common Issues".

    @long
    Scenario: each pod is deleted in turn
      Given Redis runs
      When each Redis pod is deleted, one after the other
      Then every Sentinel names the same master and knows all others
