@cache
Feature: A Redis that is used as a cache
  A cache may lose its data. It runs with `verify PATH --tags @cache`.

  @GEN-15
  Rule: A cache evicts keys before its memory is full

    Scenario: the cache has a maxmemory and an eviction policy
      Given Redis runs with only what it needs
      And Redis is used as a cache
      Then there is no finding "memory-unbounded"
      And there is no finding "out-of-memory"
      And there is no finding "cache-without-eviction"

  @GEN-16
  Rule: A cache comes back by itself

    Scenario: the cache is killed
      Given Redis runs with only what it needs
      When Redis is killed
      Then Redis recovers within 2 minutes
