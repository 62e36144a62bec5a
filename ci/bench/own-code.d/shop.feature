Feature: Shop
  @SHOP-1
  Rule: Baskets survive a restart
    Scenario: Redis is deleted
      Given Redis runs
      And alice has put "tea" into the basket
      When Redis is deleted
      Then Redis recovers within 120 seconds
      And alice still has everything

  @SHOP-2
  Rule: Baskets survive a failover
    Scenario: the master is stopped
      Given Redis runs from the variant "sentinels"
      And clients have written keys
      And alice has put "tea" into the basket
      When the master is stopped
      Then another Redis is master within 60 seconds
      And Redis recovers within 60 seconds
      Given alice has put "cake" into the basket
      Then alice still has everything
