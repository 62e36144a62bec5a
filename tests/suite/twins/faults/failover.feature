Feature: A replica takes over

  @FAILOVER-1
  Rule: holds

    Scenario: a command asks for it
      Given Redis runs from the variant "sentinel"
      And clients have written keys
      When "SENTINEL FAILOVER mymaster" is sent to the Service "sentinel"
      Then another Redis is master within 30 seconds
      And no acknowledged writes are lost

    Scenario: a frozen master rejoins
      Given Redis runs from the variant "sentinel"
      And clients have written keys
      When the master is frozen
      Then another Redis is master within 60 seconds
      When the fault is healed
      Then the old master rejoins as a replica and has every acknowledged write

  @FAILOVER-2
  Rule: violated

    Scenario: a command only asks a question
      Given Redis runs from the variant "sentinel"
      When "SENTINEL CKQUORUM mymaster" is sent to each Sentinel
      Then another Redis is master within 3 seconds

    Scenario: the healing comes after a slow failover
      Given Redis runs from the variant "sentinel"
      When the master is frozen
      And the fault lasts for 15 seconds
      And the fault is healed
      Then another Redis is master within 1 second

    Scenario: the quorum is out of reach
      Given Redis runs from the variant "no-quorum"
      When the master is stopped
      Then another Redis is master within 15 seconds
