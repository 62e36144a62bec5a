Feature: Each way to restart meets each check of a time

  @TIME-1
  Rule: holds

    Scenario Outline: it is in time after <restart>
      Given Redis runs from the variant "slow"
      And clients keep writing keys
      When <restart>
      And "PING" is sent to Redis
      Then the answer is "PONG" within 40 seconds
      And Redis is ready within 40 seconds
      And Redis recovers within 40 seconds
      And the outage lasts at most 40 seconds

      Examples:
        | restart                            |
        | Redis is rolled out                |
        | a procedure restarts Redis         |
        | the variant "slow-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis |

    Scenario: the rest of a procedure does not count
      Given Redis runs from the variant "durable"
      When a procedure runs "sleep 11; kubectl delete pod redis-0; sleep 11"
      Then Redis recovers within 10 seconds

    Scenario: a planned stop does not count
      Given Redis runs from the variant "durable"
      When a procedure runs "kubectl scale statefulset/redis --replicas=0; sleep 11"
      And a procedure runs "kubectl scale statefulset/redis --replicas=1"
      Then Redis is ready within 10 seconds

    Scenario: a master needs no replica
      Given Redis runs from the variant "replicated"
      And clients keep writing keys
      When a replica is frozen
      Then the outage lasts at most 5 seconds

  @TIME-2
  Rule: violated

    Scenario Outline: it is ready after <restart>
      Given Redis runs from the variant "slow"
      When <restart>
      Then Redis is ready within 3 seconds

      Examples:
        | restart                            |
        | Redis is rolled out                |
        | a procedure restarts Redis         |
        | the variant "slow-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis |

    Scenario Outline: it recovers after <restart>
      Given Redis runs from the variant "slow"
      When <restart>
      Then Redis recovers within 3 seconds

      Examples:
        | restart                            |
        | Redis is rolled out                |
        | a procedure restarts Redis         |
        | the variant "slow-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis |

    Scenario Outline: the outage is short after <restart>
      Given Redis runs from the variant "slow"
      And clients keep writing keys
      When <restart>
      Then the outage lasts at most 3 seconds

      Examples:
        | restart                            |
        | Redis is rolled out                |
        | a procedure restarts Redis         |
        | the variant "slow-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis |

    Scenario Outline: it answers after <restart>
      Given Redis runs from the variant "slow"
      When <restart>
      And "PING" is sent to Redis
      Then the answer is "PONG" within 3 seconds

      Examples:
        | restart                            |
        | Redis is rolled out                |
        | a procedure restarts Redis         |
        | the variant "slow-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis |

    Scenario: a request has waited for the restart
      Given Redis runs from the variant "slow"
      When Redis is killed
      And "PING" is sent to Redis
      Then Redis is ready within 3 seconds

    Scenario: a pause ends no process
      Given Redis runs from the variant "durable"
      And clients keep writing keys
      When "CLIENT PAUSE 3000 WRITE" is sent to Redis
      Then the outage lasts at most 1 second

    Scenario: a master misses its replica late
      Given Redis runs from the variant "strict"
      And clients keep writing keys
      When a replica is frozen
      Then the outage lasts at most 5 seconds
