Feature: What our Redis guarantees
  `redis-conformance steps` lists what a scenario can say.

  @REDIS-1
  Rule: Redis comes back by itself

    Scenario: Redis is killed
      Given Redis "redis" runs
      When Redis is killed
      Then Redis recovers within 2 minutes

  @REDIS-2
  Rule: Jobs survive a kill and a restart

    Scenario: Redis is killed
      Given Redis "redis" runs
      And clients have written streams
      When Redis is killed
      Then no acknowledged writes are lost

    Scenario: Redis is deleted
      Given Redis "redis" runs
      And clients have written streams
      When Redis is deleted
      Then no acknowledged writes are lost

  @REDIS-3
  Rule: The applications reach Redis after a restart

    Scenario: Redis is killed
      Given Redis "redis" runs
      When Redis is killed
      Then Redis recovers within 2 minutes
      And every application reaches Redis
