Feature: A fault that is milder than in production

  @MILDER-1
  Rule: holds

    Scenario: each write is synced
      Given Redis runs from the variant "durable"
      And clients keep writing keys
      When the node of Redis is lost
      And the fault is healed
      Then no acknowledged writes are lost

    Scenario: Docker restarts it
      Given Redis runs from the variant "replicated"
      When Redis is killed
      Then Redis recovers within 60 seconds

    Scenario: a shell shuts it down
      Given Redis runs from the variant "durable"
      And clients have written keys
      When the command "redis-cli shutdown; sleep 5" is run in Redis
      Then Redis recovers within 60 seconds
      And no acknowledged writes are lost

  @MILDER-2
  Rule: without a power cut

    Scenario: no write is synced
      Given Redis runs from the variant "unsynced"
      And clients keep writing keys
      When the node of Redis is lost
      And the fault is healed
      Then no acknowledged writes are lost

  @MILDER-3
  Rule: only before the first snapshot

    Scenario: the kill comes early
      Given Redis runs from the variant "snapshots"
      And clients have written keys
      When Redis is killed
      Then all acknowledged writes are lost

  @MILDER-4
  Rule: violated

    Scenario: there is no restart policy
      Given Redis runs from the variant "no-policy"
      When Redis is killed
      Then Redis recovers within 60 seconds

  @MILDER-5
  Rule: unless a script deletes them later

    Scenario Outline: the keys are <variant> after the check
      Given Redis runs from the variant "<variant>"
      And clients have written keys
      When Redis is killed
      Then no acknowledged writes are lost

      Examples:
        | variant |
        | flushed |
        | swept   |

  @MILDER-6
  Rule: with old pods left

    Scenario: the partition keeps the pod, and another fault restarts it
      Given Redis runs from the variant "partitioned"
      And clients have written keys
      When the variant "partitioned-next" is applied
      And Redis is killed
      Then no acknowledged writes are lost

  @MILDER-7
  Rule: before the replicas synchronised

    Scenario: the master comes back empty
      Given Redis runs from the variant "late-sync"
      And "SET order 1" is sent to the master
      And "WAIT 1 5000" is sent to the master
      When the master is killed
      And "GET order" is sent to each replica
      Then each answer is 1
