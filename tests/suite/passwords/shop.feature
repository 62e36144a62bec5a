Feature: The shop

  @SHOP-1
  Rule: Redis keeps its data

    Scenario: the pod is deleted, and there is no volume
      Given Redis runs
      And clients have written keys and streams
      When Redis is deleted
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost
