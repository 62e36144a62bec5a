@store
Feature: A Redis that is used as a store
  Its data exists nowhere else. It runs with `verify PATH --tags @store`.

  @GEN-19
  Rule: A full store evicts nothing

    Scenario: the store has no eviction policy
      Given Redis runs with only what it needs
      And Redis is used as a store
      Then there is no finding "eviction-drops-data"

  @GEN-20
  Rule: Data survives the loss of the process, the pod and the node

    Scenario Outline: the store is <fault>
      Given Redis runs with only what it needs
      And clients have written keys
      When Redis is <fault>
      Then no acknowledged writes are lost

      Examples:
        | fault         |
        | killed        |
        | deleted       |
        | force-deleted |

    @long @disruptive
    Scenario: the node of the store is lost
      Given Redis runs with only what it needs
      And clients have written keys
      When the node of Redis is lost
      And the fault is healed
      Then no acknowledged writes are lost
