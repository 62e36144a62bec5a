Feature: Scenarios that must not get a tick, and one that must
  The name of each Rule is its standing on a Redis without persistence or password.

  Background:
    Given Redis runs

  @TRAP-1
  Rule: violated

    Scenario: no error comes from a Redis that is away
      When the master is stopped
      And "PING" is sent to each Redis
      Then none of the answers is an error within 1 s

  @TRAP-2
  Rule: undecided

    Scenario: a loss is bounded without a fault
      Given clients keep writing keys
      When "PING" is sent to Redis
      Then at most 15 minutes of acknowledged writes are lost

  @TRAP-3
  Rule: violated

    Scenario: a wrong password is refused where none is needed
      When "PING" is sent to each Redis with the password "made-up-and-wrong"
      Then each answer is an error

  @TRAP-4
  Rule: broken

    Scenario: no key matches
      When "TTL $KEY" is sent to Redis for each key that matches "nothing:*"
      Then each answer is at most 1 hour

  @TRAP-5
  Rule: broken

    Scenario: a field is named without its parents
      Then the field "image" of the object "StatefulSet/redis" is absent

  @TRAP-6
  Rule: holds

    Scenario: a kill of the workload is a fault of the run
      When the workload "redis" is killed
      And "PING" is sent to Redis
      Then the answer is "PONG"
