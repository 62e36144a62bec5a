Feature: Usual promises, without a shell
  promises.rs says on which manifests each Rule holds, and which change violates it.

  @P-1
  Rule: A page stays in Redis for two minutes

    Scenario: a page is visited
      Given Redis runs
      And GET "/tea" is sent to the Service "kiosk"
      When "TTL page:/tea" is sent to Redis
      Then the answer is between 100 seconds and 2 minutes

  @P-2
  Rule: Every page expires within two minutes

    Scenario: two pages are visited
      Given Redis runs
      And GET "/tea" is sent to the Service "kiosk"
      And GET "/milk" is sent to the Service "kiosk"
      When "TTL $KEY" is sent to Redis for each key that matches "page:*"
      Then each answer is at most 2 minutes

  @P-3
  Rule: Three masters serve all slots

    Scenario: each Redis is asked
      Given Redis runs
      When "CLUSTER INFO" is sent to each Redis
      Then the field "cluster_slots_ok" of each answer is 16384 within 10 seconds
      And the field "cluster_size" of each answer is 3

  @P-4
  Rule: Each of the six has the append-only file on

    Scenario: each Redis is asked
      Given Redis runs
      Then the setting "appendonly" of each Redis is "yes"

  @P-5
  Rule: A master that was replaced comes back as a replica

    Scenario: the master is stopped
      Given Redis runs
      When the master is stopped
      Then another Redis is master within 15 seconds
      When the fault is healed
      And "INFO replication" is sent to the old master
      Then the field "role" of the answer is "slave" within 30 seconds

  @P-6
  Rule: The slots of a stopped master take writes again within 8 seconds

    Scenario: the master is stopped
      Given Redis runs
      When the master is stopped
      Then Redis recovers within 8 seconds

  @P-7
  Rule: The 21st request is refused, with a time to retry

    Scenario: 21 requests
      Given Redis runs
      When GET "/tea" is sent to the Service "kiosk" 21 times
      Then 20 of the answers have status 200
      And the last answer has status 429
      And the header "Retry-After" of the last answer is present

  @P-8
  Rule: 200 clients can be connected at once

    Scenario: 200 connections
      Given Redis runs
      When "PING" is sent to Redis 200 times at once
      Then each answer is "PONG"

  @P-9
  Rule: Every connection through the Service can write

    Scenario: 30 connections
      Given Redis runs
      When "SET a 1" is sent to the Service "writes" 30 times
      Then each answer is "OK"

  @P-10
  Rule: Without Redis the kiosk answers and logs a warning

    Scenario: Redis is stopped
      Given Redis runs
      When Redis is stopped
      And GET "/tea" is sent to the Service "kiosk"
      Then the answer has status 200
      And the log of the workload "kiosk" contains "warning" within 3 seconds

  @P-11
  Rule: The small values deploy no Redis

    Scenario: the chart is rendered
      Given the manifests of the variant "small"
      Then the object "StatefulSet/redis" is absent

  @P-12
  Rule: The hourly job deletes only the old tally, and can run twice

    Scenario: the job runs twice
      Given Redis runs
      And "MSET tally:old 1 tally:now 2" is sent to Redis
      When the CronJob "sweep" is run 2 times
      And "MGET tally:old tally:now" is sent to Redis
      Then the answer is "(nil) 2"

  @P-13
  Rule: An alert fires within six minutes when 600 mails wait

    Scenario: 600 mails wait
      When the metric "mail_jobs_waiting" is 600
      Then the alert "MailPilesUp" fires within 6 minutes

  @P-14
  Rule: A crash loses at most a quarter of an hour

    Scenario: Redis is killed
      Given Redis runs
      And clients keep writing keys
      When Redis is killed
      Then at most 15 minutes of acknowledged writes are lost
