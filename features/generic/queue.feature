@queue
Feature: A Redis that is used as a queue
  A job that Redis acknowledged must reach a worker. It runs with `verify PATH --tags @queue`.

  @GEN-17
  Rule: A full queue evicts nothing

    Scenario: the queue has no eviction policy
      Given Redis runs with only what it needs
      And Redis is used as a queue
      Then there is no finding "eviction-drops-data"
      And there is no finding "cache-and-queue-share-redis"

  @GEN-18
  Rule: Jobs survive a kill and a restart, also those that a worker has taken

    Scenario Outline: the queue is <fault>
      Given Redis runs with only what it needs
      And clients have written streams
      When Redis is <fault>
      Then no acknowledged writes are lost

      Examples:
        | fault   |
        | killed  |
        | deleted |
