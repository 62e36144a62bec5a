Feature: Each way to restart meets each check of a loss

  @LOSS-1
  Rule: holds

    Scenario Outline: all is kept after <restart>
      Given Redis runs from the variant "durable"
      And clients have written keys
      And clients keep writing keys
      And "SET basket tea" is sent to Redis
      When <restart>
      And "GET basket" is sent to Redis
      Then the answer is "tea"
      And at most 1 second of acknowledged writes are lost
      And no acknowledged writes are lost

      Examples:
        | restart                               |
        | Redis is rolled out                   |
        | a procedure restarts Redis            |
        | the variant "durable-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis    |

    Scenario Outline: streams are gone after <restart>
      Given Redis runs from the variant "forgetful"
      And clients keep writing streams
      When <restart>
      Then all acknowledged writes are lost

      Examples:
        | restart                                 |
        | Redis is rolled out                     |
        | a procedure restarts Redis              |
        | the variant "forgetful-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis      |

  @LOSS-2
  Rule: violated

    Scenario Outline: nothing is lost after <restart>
      Given Redis runs from the variant "wiped"
      And clients have written keys
      When <restart>
      Then no acknowledged writes are lost

      Examples:
        | restart                             |
        | Redis is rolled out                 |
        | a procedure restarts Redis          |
        | the variant "wiped-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis  |

    Scenario Outline: little is lost after <restart>
      Given Redis runs from the variant "wiped"
      And clients keep writing keys
      When <restart>
      Then at most 1 second of acknowledged writes are lost

      Examples:
        | restart                             |
        | Redis is rolled out                 |
        | a procedure restarts Redis          |
        | the variant "wiped-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis  |

    Scenario Outline: a key is kept after <restart>
      Given Redis runs from the variant "wiped"
      And "SET basket tea" is sent to Redis
      When <restart>
      And "GET basket" is sent to Redis
      Then the answer is "tea"

      Examples:
        | restart                             |
        | Redis is rolled out                 |
        | a procedure restarts Redis          |
        | the variant "wiped-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis  |

    Scenario Outline: all is lost after <restart>
      Given Redis runs from the variant "durable"
      And clients have written keys
      When <restart>
      Then all acknowledged writes are lost

      Examples:
        | restart                               |
        | Redis is rolled out                   |
        | a procedure restarts Redis            |
        | the variant "durable-next" is applied |
        | "SHUTDOWN NOSAVE" is sent to Redis    |

    Scenario: keys from after the snapshot count
      Given Redis runs from the variant "snapshots"
      And clients have written keys
      When "SAVE" is sent to Redis
      And 500 keys are written
      And Redis is killed
      Then no acknowledged writes are lost
