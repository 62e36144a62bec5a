Feature: A step that restarts nothing

  @PREMISE-1
  Rule: not tested

    Scenario Outline: it recovers after <restart>
      Given Redis runs from the variant "forgetful"
      When <restart>
      Then Redis recovers within 60 seconds

      Examples:
        | restart                            |
        | a procedure deletes no pod         |
        | the variant "forgetful" is applied |
        | the command "true" is run in Redis |

    Scenario: nothing is lost
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure deletes no pod
      Then no acknowledged writes are lost

    Scenario: a key is kept
      Given Redis runs from the variant "forgetful"
      And "SET basket tea" is sent to Redis
      When a procedure deletes no pod
      And "GET basket" is sent to Redis
      Then the answer is "tea"

  @PREMISE-2
  Rule: nothing restarted

    Scenario: a procedure that is no fault loses nothing
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure runs "kubectl exec redis-0 -- redis-cli PING"
      Then no acknowledged writes are lost

  @PREMISE-3
  Rule: Redis did not restart again

    Scenario: an earlier fault does not stand in
      Given Redis runs from the variant "durable"
      And clients have written keys
      When Redis is killed
      Then no acknowledged writes are lost
      When a procedure deletes no pod
      Then no acknowledged writes are lost
