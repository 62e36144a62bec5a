Feature: A Redis without persistence that is ready after 3 seconds. Each Rule names how it must stand

  @NONE-1
  Rule: violated

    Scenario: it loses more than the last moment
      Given Redis runs
      And clients keep writing keys
      When Redis is killed
      Then at most 1 second of acknowledged writes are lost

  @NONE-2
  Rule: violated

    Scenario: later writes do not hide a loss
      Given Redis runs
      And clients have written keys
      When Redis is killed
      Given clients have written keys
      Then no acknowledged writes are lost

  @NONE-3
  Rule: violated

    Scenario: the recovery was over before its step, and too late
      Given Redis runs
      When Redis is rolled out
      Then Redis recovers within 1 s

  @NONE-4
  Rule: broken

    Scenario: no fault follows the writes
      Given Redis runs
      When Redis is killed
      Given clients have written keys
      Then no acknowledged writes are lost

  @NONE-5
  Rule: broken

    Scenario: a command changes its connection
      Given Redis runs
      Then Redis answers "SELECT 1" with "OK"

  @NONE-6
  Rule: undecided

    Scenario: a recommendation has no victim
      Given Redis runs
      And the rest is only recommended
      When a replica is killed
      Then Redis is ready within 9 s

    Scenario: no replica could become master
      Given Redis runs
      Then the master stays the same for 1 s

    Scenario: a fault without earlier writes rules out no finding
      Given Redis runs
      And clients keep writing keys
      When Redis is killed
      Then there is no finding "appendfsync-no"

    Scenario: a command of the setup fails
      Given Redis runs
      And Redis answers "NO-SUCH-COMMAND" with "OK"
      Then Redis is ready within 9 s

  @NONE-7
  Rule: holds

    Scenario: writes after the fault do not count as kept
      Given Redis runs
      And clients keep writing keys
      When Redis is killed
      Then all acknowledged writes are lost

    Scenario: a fault and a command wait for the restart
      Given Redis runs
      When Redis is deleted
      And Redis is deleted
      Then Redis answers "DBSIZE" with "0"
