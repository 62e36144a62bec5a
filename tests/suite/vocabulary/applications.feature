Feature: The applications keep their way to Redis

  @APP-1
  Rule: Every application reaches Redis

    Scenario: at the start
      Given Redis runs with only what it needs
      Then every application reaches Redis

  @APP-2
  Rule: Every application reaches Redis after a kill

    Scenario: Redis is killed
      Given Redis runs with only what it needs
      When Redis is killed
      Then every application reaches Redis
