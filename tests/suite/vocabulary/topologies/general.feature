Feature: Each general step on each topology
  A scenario passes everywhere, except where its text names topologies and the reason that they give.
  The workload of Redis is called "redis", and its Service "SERVICE".

  @ALL-1
  Rule: Requests and checks

    @shared
    Scenario: a command with a key finds its master
      Given Redis runs
      And "SET one:a 7 EX 100" is sent to the master
      And "SET one:b 8 EX 100" is sent to Redis
      And 0.1 second has passed
      When "INCR one:a" is sent to the master 3 times
      Then the first answer is 8
      And the last answer is 10
      When 0.1 second has passed
      And "TTL $KEY" is sent to the master for each key that matches "one:*"
      Then the number of answers is 2
      And each answer is between 1 second and 2 minutes
      And the duration of each answer is at most 30 seconds

    @shared
    Scenario: an earlier answer is used
      Given Redis runs
      And "SET kept:a order-7-paid" is sent to the master
      When "GET kept:a" is sent to the master
      And the answer is kept as "whole"
      And the text between "order-" and "-paid" in the answer is kept as "number"
      And "SET kept:${number} ${whole}" is sent to the master
      And "GET kept:7" is sent to the master
      Then the answer is "order-7-paid"

    @shared
    Scenario: each Redis is asked
      Given Redis runs
      When "INFO" is sent to each Redis
      Then the field "redis_version" of each answer is at least 6.0.0
      And at least 1 of the answers contains "role:master"
      When "ROLE" is sent to each master
      Then the field "/0" of each answer is "master" for 300 ms
      When "PING" is sent to Redis "redis" 5 times at once
      Then each answer is "PONG"

    @shared
    Scenario: each replica is asked
      single, compose: there is no replica

      Given Redis runs
      When "INFO replication" is sent to each replica
      Then the field "master_link_status" of each answer is "up" within 30 seconds

    @shared
    Scenario: each Sentinel is asked
      single, replicas, cluster, compose: no container runs Sentinel

      Given Redis runs
      Then the setting "quorum" of each Sentinel is 2
      When "SENTINEL MASTERS" is sent to each Sentinel
      Then the field "num-slaves" of each answer is 2 within 30 seconds

    @shared
    Scenario: a Service is asked, also with another login
      Given Redis runs
      When "PING" is sent to the Service "SERVICE" 3 times
      Then each answer is "PONG"
      When "PING" is sent to each Redis as "nobody" with the password "made-up-and-wrong"
      Then each answer is the error "WRONGPASS"

    @shared
    Scenario: settings and logs are read
      Given Redis runs
      And the setting "maxclients" of the master is at least 100
      Then the setting "maxmemory-policy" of each Redis is not "allkeys-random"
      And the log of each Redis contains "Ready to accept connections"

    @shared
    Scenario: commands are run
      Given Redis runs
      And the command "true" is run in the workload "redis"
      When the command "echo 5; exit 3" is run in each Redis 2 times
      Then each answer has status 3
      And each answer is 5

    @shared
    Scenario: a command on this machine reaches the master
      cluster: redirects clients to pods

      Given Redis runs
      And the command "kubectl get pods -A" is run on this machine
      When the command "REDISCLI_AUTH=$REDIS_PASSWORD redis-cli -p $REDIS_PORT ROLE" is run on this machine
      Then the answer contains "master"

    Scenario: the manifests are read
      Given the manifests
      Then the field "/spec/replicas" of the object "Deployment/notes" is at least 1
      And the object "Ingress/redis" is absent
      And the field "/systems/own/features" of the file "redis-conformance.yaml" matches "*.feature"
      And there is no finding "sentinel-quorum-unreachable"

    Scenario: a variant is read
      Given the manifests of the variant "same"
      Then the object "Deployment/notes" is present

    Scenario: an application is asked
      Given Redis "redis" runs
      And the workload "notes" is ready
      And the client keeps cookies
      And GET "/count" is sent to the Service "notes:8080"
      And the tool "sum" is called at "/mcp" of the Service "calculator:8000"
        """
        {"numbers": [1]}
        """
      When the tool "sum" is called at "/mcp" of the Service "calculator:8000" 2 times
        """
        {"numbers": [1, 2]}
        """
      Then the field "/sum" of each answer is 3
      When the workload "notes" is stopped
      And GET "/count" is sent to the Service "notes:8080"
      Then the answer does not arrive
      When the fault is healed
      And the workload "notes" is restarted
      And the workload "notes" is killed
      Then the workload "notes" is ready
      When GET "/count" is sent to the Service "notes:8080" 4 times at once
      Then each answer is a success

    Scenario: a job is run
      Given Redis runs
      And the Job "report" is run
      And the CronJob "report" is run
      And 100 ms have passed
      When the Job "report" is run
      And 100 ms have passed
      And the CronJob "report" is run 2 times at once
      Then each answer is "reported"

    Scenario: a metric stays low
      Given the metric "notes_waiting" is 400
      And the metric "notes_failed_total" rises by 1 every 1 minute
      Then no alert fires

    Scenario: a metric is high
      When the metric "notes_waiting" is 600
      And the metric "notes_failed_total" rises by 1 every 1 minute
      Then the alert "NotesPileUp" fires within 6 minutes
      And the alert "NotesFail" does not fire within 10 minutes

  @ALL-2
  Rule: Starts and faults

    Scenario: other settings are tried
      Given Redis runs with these settings
        """
        maxmemory 24mb
        """
      Then the setting "maxmemory" of each Redis is 24mb

    Scenario: a pause loses nothing
      Given Redis runs from the variant "same"
      And Redis is used as a cache
      And clients have written keys
      And clients keep writing keys
      When the master is frozen
      And the fault lasts for 200 ms
      And the fault is healed
      Then Redis recovers within 60 seconds
      And the outage lasts at most 30 seconds
      And no acknowledged writes are lost
      And at most 100 ms of acknowledged writes are lost

    Scenario: requests go on during a pause
      Given Redis runs
      And clients keep sending PUT "/notes/${n}" to the Service "notes:8080"
        """
        note-${n}
        """
        | Authorization | Bearer word-of-a-client |
      And each is read back by GET "/notes/${n}", whose answer contains "note-${n}"
      When the master is frozen
      And the fault lasts for 200 ms
      And the fault is healed
      Then the outage lasts at most 30 seconds
      And no acknowledged writes are lost

    Scenario: a tool that stores nothing reads nothing back
      single, replicas, sentinels, cluster, compose: could not show a loss

      Given Redis runs
      And clients keep calling the tool "sum" at "/mcp" of the Service "calculator:8000"
        """
        {"numbers": [${n}]}
        """
      And each is read back by the tool "sum" at "/mcp", whose answer contains "${n}"
        """
        {"numbers": [${n}]}
        """
      When the master is frozen
      Then no acknowledged writes are lost

    Scenario: the master stays
      single, compose: there is no replica

      Given Redis runs
      When a replica is frozen
      Then the master stays the same for 1 s

    Scenario: a master is replaced
      single, replicas, compose: a replica to replace

      Given Redis runs
      When the master is stopped
      Then another Redis is master within 30 seconds
      When "PING" is sent to each Redis
      Then each answer is "PONG"
      When the fault is healed
      And "ROLE" is sent to the old master
      Then the field "/0" of the answer is "slave" within 90 seconds

    Scenario: a master is replaced in the time of the Sentinels
      single, replicas, cluster, compose: no container runs Sentinel

      Given Redis runs
      When the master is stopped
      Then another Redis is master within the time that the Sentinel settings allow

    Scenario: the Sentinels have no quorum
      single, replicas, cluster, compose: no container runs Sentinel

      Given Redis runs
      When the Sentinels are cut off from each other
      And the master is frozen
      Then the same Redis stays master for twice as long as a failover takes
      When the network partition is healed
      Then another Redis is master within 90 seconds

    Scenario: all pods are deleted
      Given Redis runs
      When all Redis pods are deleted
      Then Redis is ready within 120 seconds

    Scenario: Redis is rolled out
      Given Redis runs
      When Redis is rolled out
      Then Redis is ready within 120 seconds

    Scenario: Redis is away for a time
      Given Redis runs
      When Redis refuses connections for 1 s
      Then Redis is ready within 120 seconds

    Scenario: an event happens
      Given Redis runs
      And clients have written keys
      When "pod-deleted" happens to it
      Then Redis is ready within 120 seconds

    Scenario: a node is drained
      compose: a drain evicts neither

      Given Redis runs
      When the node of the master is drained
      And the fault is healed
      Then Redis is ready within 120 seconds

    Scenario: a node is lost
      Given Redis runs
      When the node of the master is lost
      And the fault is healed
      Then Redis is ready within 120 seconds

    Scenario: no application uses Redis
      single, replicas, sentinels, cluster, compose: no workload has the address

      Given Redis runs
      Then every application reaches Redis

    Scenario: no application listens
      single, replicas, sentinels, cluster, compose: it kept no connection

      Given Redis runs
      When Redis is killed
      Then the workload "notes" listens again within 10 seconds

    @shared
    Scenario: a recommendation is not followed
      Given Redis runs
      And the rest is only recommended
      Then the setting "maxclients" of the master is 1
