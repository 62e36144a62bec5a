Feature: Redis with replicas, in the steps of the vocabulary

  @SET-1
  Rule: A replica takes over

    Scenario: the master is frozen
      Given Redis runs
      And clients have written keys
      And clients keep writing keys
      When the master is frozen
      Then another Redis is master within 25 seconds
      And Redis recovers within 40 seconds
      When the fault is healed
      Then Redis recovers within 60 seconds
      And the master stays the same for 1 s
      And at most 5 seconds of acknowledged writes are lost

  @SET-2
  Rule: A replica does not matter

    Scenario: a replica is isolated
      Given Redis runs
      And clients have written streams
      When a replica is isolated
      Then the master stays the same for 3 seconds
      And no acknowledged writes are lost
