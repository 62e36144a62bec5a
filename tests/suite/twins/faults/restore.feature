Feature: Only the backup has the data

  @RESTORE-1
  Rule: holds

    Scenario Outline: the right file after <deletion>
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure saves a backup
      And <deletion>
      And a procedure restores it as "dump.rdb"
      Then the restore brings back every acknowledged write

      Examples:
        | deletion                                                  |
        | everything is deleted by FLUSHALL                         |
        | "FLUSHDB" is sent to Redis                                |
        | "DEL $KEY" is sent to Redis for each key that matches "*" |

    Scenario: the copy waits
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure runs "kubectl exec redis-0 -- redis-cli BGSAVE"
      And the snapshot is complete
      When a procedure runs "kubectl cp redis-0:/data/dump.rdb backup.rdb"
      Then a new Redis that loads "backup.rdb" has every acknowledged write

  @RESTORE-2
  Rule: violated

    Scenario Outline: the wrong file after <deletion>
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure saves a backup
      And <deletion>
      And a procedure restores it as "backup.rdb"
      Then the restore brings back every acknowledged write

      Examples:
        | deletion                                                  |
        | everything is deleted by FLUSHALL                         |
        | "FLUSHDB" is sent to Redis                                |
        | "DEL $KEY" is sent to Redis for each key that matches "*" |

    Scenario: the copy does not wait
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure runs "kubectl exec redis-0 -- sh -c 'redis-cli BGSAVE; cp /data/dump.rdb /tmp'"
      And a procedure runs "kubectl cp redis-0:/tmp/dump.rdb backup.rdb"
      Then a new Redis that loads "backup.rdb" has every acknowledged write

  @RESTORE-3
  Rule: perhaps from the old snapshot

    Scenario: nothing is deleted
      Given Redis runs from the variant "forgetful"
      And clients have written keys
      When a procedure saves a backup
      And a procedure restores it as "backup.rdb"
      Then the restore brings back every acknowledged write
