Feature: What a restart of a single Redis keeps and loses

  @DATA-1
  Rule: The data survives the loss of all pods

    Scenario: all pods are deleted
      Given Redis runs
      And clients have written keys
      When all Redis pods are deleted
      Then no acknowledged writes are lost
