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

  @GEN-21
  Rule: A worker listens for jobs again after a fault
    It runs with `verify PATH --run-applications`. Each result is listed under the event that its tag names.

    @container-killed
    Scenario: Redis comes back empty
      Given Redis runs with only what it needs
      And its applications run
      When Redis comes back empty
      Then every worker listens again

    @pod-deleted
    Scenario: Redis is down for 10 s
      Given Redis runs with only what it needs
      And its applications run
      When Redis refuses connections for 10 seconds
      Then every worker listens again

    @long @disruptive @node-lost
    Scenario: connections stay half open
      Given Redis runs with only what it needs
      And its applications run
      When "node-lost" happens to it
      Then every worker listens again

    @long @disruptive @failover
    Scenario: the master becomes a replica
      Given Redis runs with only what it needs
      And its applications run
      When the last fault of "failover" happens to it
      Then every worker listens again
