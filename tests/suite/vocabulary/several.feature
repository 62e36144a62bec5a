Feature: Several Redis, in the steps of the vocabulary

  @TWO-1
  Rule: The store keeps its writes

    Scenario Outline: <fault>
      Given Redis "store" runs
      And clients have written keys
      When <fault>
      And the fault is healed
      Then no acknowledged writes are lost

      Examples:
        | fault                        |
        | the node of Redis is lost    |
        | the node of Redis is drained |

  @TWO-2
  Rule: The cache keeps nothing

    Scenario: it is rolled out
      Given Redis "cache" runs
      And clients have written keys
      When Redis is rolled out
      Then all acknowledged writes are lost

  @TWO-3
  Rule: There is one pod of the store

    Scenario: its replicas
      Given the manifests
      Then the object "StatefulSet/store" has "1" at "/spec/replicas"

  @TWO-4
  Rule: There are two pods of the cache

    Scenario: its replicas
      Given the manifests
      Then the object "Deployment/cache" has "2" at "/spec/replicas"

  @TWO-5
  Rule: The store has a volume

    Scenario: no finding
      Given Redis "store" runs
      And clients have written keys
      When Redis is deleted
      Then there is no finding "data-on-no-volume"

  @TWO-6
  Rule: The cache has a volume

    Scenario: a finding
      Given Redis "cache" runs
      And clients have written keys
      When Redis is deleted
      Then there is no finding "data-on-no-volume"

  @TWO-7
  Rule: Any Redis has a replica

    Scenario: which one is not said
      Given Redis runs
      Then Redis is ready within 5 s

    Scenario: there is none to kill
      Given Redis "store" runs
      When a replica is killed
      Then Redis is ready within 5 s
