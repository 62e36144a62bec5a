Feature: Shop
  @SHOP-1
  Rule: Baskets survive a restart
    Scenario: Redis is deleted
      Given Redis runs
      And clients have written keys
      When Redis is deleted
      Then no acknowledged writes are lost
