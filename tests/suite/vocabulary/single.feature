Feature: One Redis, in the steps of the vocabulary

  @ONE-1
  Rule: It keeps its writes

    Scenario Outline: Redis is <fault>
      Given Redis runs
      And clients have written keys
      And clients keep writing streams
      When Redis is <fault>
      Then Redis recovers within 60 seconds
      And the outage lasts at most 1 minute
      And no acknowledged writes are lost

      Examples:
        | fault   |
        | killed  |
        | deleted |

  @ONE-2
  Rule: It comes back from a freeze and from an isolation

    Scenario Outline: Redis is <fault>
      Given Redis runs
      And Redis answers "SET app:greeting 'good day'" with "OK"
      When Redis is <fault>
      And the fault lasts for 500 ms
      And the fault is healed
      Then Redis is ready within 30 s
      And Redis answers "GET app:greeting" with "good day"

      Examples:
        | fault    |
        | frozen   |
        | isolated |

  @ONE-3
  Rule: It needs no healing

    Scenario: Redis stays frozen
      Given Redis runs
      When Redis is frozen
      Then Redis recovers within 2 seconds
