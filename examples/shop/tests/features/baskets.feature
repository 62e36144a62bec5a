Feature: Baskets
  Background:
    Given the shop is open
    And alice has put "tea" into the basket

  Scenario: A basket survives a restart
    When Redis is deleted
    Then Redis recovers within 60 seconds
    And alice still has "tea"

  Scenario: A wrong command does not harm a basket
    When "INCR basket:alice" is sent to the master
    Then the answer is the error "WRONGTYPE"
    And alice still has "tea"
