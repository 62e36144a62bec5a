Feature: The cache in k8s/aikernel
  Exact values and labels of the example manifests, which the document leaves open.

  @step
  Scenario: the snapshot is complete
    When "INFO persistence" is sent to the master
    Then the field "rdb_changes_since_last_save" of the answer is 0 within 20 seconds

  @CACHE-1
  Rule: The example manifests do what their README says

    Scenario: its container is started again
      Given Redis runs
      And clients keep writing keys
      When the master is killed
      Then another Redis is master within the time that the Sentinel settings allow
      And the old master rejoins as a replica and has every acknowledged write

    Scenario: a pod is deleted
      Given Redis runs
      Then each Redis has a claim of its own for "10Gi" in the class "fast-ssd"
      When Redis is deleted
      Then there is one master with 2 replicas
      And each Redis has the same claim as before

    @shared
    Scenario Outline: <setting> is "<value>"
      Given Redis runs
      Then the setting "<setting>" of each master is "<value>"

      Examples:
        | setting     | value    |
        | save        | 60 10000 |
        | appendonly  | yes      |
        | appendfsync | everysec |

    Scenario: somebody connects
      Given Redis runs
      Then there is one master with 2 replicas
      And new connections reach each Redis pod as listed
        | namespace  | label                              | port  | comes through |
        | aikernel   | app: catalog-api                   | 6379  | yes           |
        | aikernel   | app: catalog-api                   | 26379 | yes           |
        | aikernel   | app: catalog-api                   | 9121  | no            |
        | monitoring | app.kubernetes.io/name: prometheus | 9121  | yes           |
        | monitoring | app.kubernetes.io/name: prometheus | 6379  | no            |
        | aikernel   | app: web                           | 6379  | no            |
        | aikernel   | app: web                           | 26379 | no            |
        | aikernel   | app: web                           | 9121  | no            |
      And no Redis pod reaches a pod in namespace "aikernel" with the label "app: web"

    Scenario: more pods alone are no majority
      Two of five are enough for the budget, as they were of three.

      Given a cluster with 5 nodes
      And Redis runs
      When the document's commands are run
        """
        kubectl scale statefulset redis --replicas=5 -n aikernel
        """
      Then there is one master with 4 replicas
      And the budget keeps 2 of 5 available

    Scenario: five from the start
      Given a cluster with 5 nodes
      And Redis runs from the variant "five"
      Then there is one master with 4 replicas
      And the quorum is a majority of the Sentinels
      And the budget keeps 3 of 5 available

    Scenario: a copy laid into the data directory is not read
      Redis writes its empty memory over it as it ends, and takes over what the others have when it starts.

      Given Redis runs
      And clients have written keys
      When the document's commands are run
        """
        kubectl exec -n aikernel redis-0 -c redis -- redis-cli -a "$REDIS_PASSWORD" BGSAVE
        """
      And the snapshot is complete
      And the document's commands are run
        """
        kubectl cp aikernel/redis-0:/data/dump.rdb ./backup/dump.rdb -c redis
        """
      And everything is deleted by FLUSHALL
      And the document's commands are run
        """
        kubectl cp ./backup/dump.rdb aikernel/redis-0:/data/dump.rdb -c redis

        kubectl delete pod redis-0 -n aikernel
        """
      Then there is one master with 2 replicas
      And all acknowledged writes are lost
      And this refutes the document: "copying dump.rdb into the pod and deleting the pod restores nothing"

    Scenario: whoever chooses it is told
      Given the manifests
      Then the table in "README.md" reads
        | path            | what                        |
        | overlays/single | one Redis, without failover |

    @shared
    Scenario: there is room for more than the data
      Given Redis runs
      Then its container may have 300 percent of maxmemory

    @shared
    Scenario: Redis answers under an exact memory limit
      Given Redis runs
      And memory limits are enforced
      Then Redis answers "PING" with "PONG"

    Scenario: a larger data set alone outgrows its container
      Given Redis runs with these settings
        """
        maxmemory 4gb
        """
      Then its container may have 75 percent of maxmemory
