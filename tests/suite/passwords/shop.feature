Feature: The shop

  @SHOP-1
  Rule: Redis keeps its data

    Scenario: the pod is deleted, and there is no volume
      Given Redis runs from the manifests
      And clients have written to it
      When the Redis pod is deleted
      Then Redis is ready again within 60 seconds
      And every acknowledged write is still there
