Feature: Steps for any application
  Each scenario's name is its outcome and a part of its message.

  Background:
    Given Redis runs

  @APP-1
  Rule: Requests, checks and restarts give the right outcome

    Scenario: passed:
      Given PUT "/a" is sent to the Service "notes"
        """json
        {"items": ["tea", 2]}
        """
        | Authorization | Bearer planted-4711 |
      When GET "/a" is sent to the Service "office/notes:80"
      Then the answer is a success
      And the answer has "2" at "/items/1"
      And the answer contains "[\"tea\""
      And the answer does not contain "coffee"
      When GET "/count" is sent to the Service "notes"
      Then the answer is "1"
      And the answer contains "3" within 30 seconds
      When the workload "notes" is killed
      And GET "/a" is sent to the Service "notes"
      Then the answer has status 404
      And the answer is "no note /a"
      Given the workload "pair" is ready
      And the command "touch /tmp/old" is run in the workload "pair"
      When the workload "pair" is restarted
      And the command "test ! -e /tmp/old" is run in the workload "pair"
      Then the workload "pair" is ready
      When the tool "sum" is called at "/mcp" of the Service "calculator"
        """
        {"numbers": [1, 2.5]}
        """
      Then the answer has "3.5" at "/sum"
      When the command 'echo "$GREETING"; exit 3' is run in the workload "notes"
      Then the answer is an error
      And the answer has status 3
      And the answer is "hello"

    Scenario: failed: status 404: no note /tea; expected a success
      Given PUT "/tea" is sent to the Service "notes"
        """
        tea
        """
        | Authorization | Bearer planted-4711 |
      When the workload "notes" is restarted
      And GET "/tea" is sent to the Service "notes"
      Then the answer contains "tea"

    Scenario: broken: there is no answer to check
      Given the command "redis-cli set a 1" is run in the workload "redis"
      When the workload "redis" is restarted
      Then the answer is "OK"

    @shared
    Scenario: failed: PUT http://notes:8080/b returned status 401
      Given PUT "/b" is sent to the Service "notes"
      When GET "/b" is sent to the Service "notes"
      Then the answer has status 404

    @shared
    Scenario: failed: the tool divide at http://calculator:8000/mcp returned an error
      Given the tool "divide" is called at "/mcp" of the Service "calculator"
      Then the answer does not contain "tea"

    @shared
    Scenario Outline: <outcome>: <message>
      When the command "<command>" is run in the workload "redis"
      Then the answer <check>

      Examples:
        | command   | check                         | outcome | message                        |
        | echo 12   | is "1"                        | failed  | 12; expected "1"               |
        | echo 12   | contains "3"                  | failed  | expected an answer with "3"    |
        | echo 12   | does not contain "2"          | failed  | expected an answer without "2" |
        | echo [12] | has "1" at "/0"               | failed  | expected JSON with 1 at /0     |
        | echo 12   | contains "4" within 3 seconds | failed  | an answer with "4"             |
        | true      | is an error                   | failed  | expected an error              |
        | true      | has status 1                  | failed  | expected status 1              |
        | false     | is a success                  | failed  | exit code 1                    |
        | mistyped  | is an error                   | broken  | cannot be run                  |
