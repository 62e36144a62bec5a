Feature: A request uses an earlier answer

  @PORTAL-1
  Rule: Each scenario has the outcome in its name, and its result has the text after that

    Background:
      Given Redis runs

    Scenario: passed: status 401
      Given the client keeps cookies
      And POST "/login" is sent to the Service "portal"
      And the text between "sid=" and ";" in the header "Set-Cookie" of the answer is kept as "session"
      And "EXISTS session:${session}" is sent to Redis
      And the answer is kept as "count"
      When "DBSIZE" is sent to Redis
      Then the answer is "${count}"
      When GET "/me" is sent to the Service "portal"
      Then the answer has status 200
      When POST "/logout" is sent to the Service "portal"
      And GET "/me" is sent to the Service "portal"
      Then the answer has status 401

    Scenario: failed: expected status 200
      Given the client keeps cookies
      And POST "/login" is sent to the Service "portal"
      When "FLUSHALL" is sent to Redis
      And GET "/me" is sent to the Service "portal"
      Then the answer has status 200

    Scenario: skipped: Given the client keeps cookies
      Given POST "/login" is sent to the Service "portal"
      When GET "/me" is sent to the Service "portal"
      Then the answer has status 200

    Scenario: passed: although a cookie was not sent
      Given POST "/login" is sent to the Service "portal"
      When GET "/me" is sent to the Service "portal"
      Then the answer has status 401

    Scenario: passed: tea
      When POST "/orders" is sent to the Service "portal"
        """
        tea
        """
      And the field "/id" of the answer is kept as "order"
      And the field "/size" of the answer is kept as "size"
      Then the header "Location" of the answer is "/orders/${order}"
      And the header "Location" of the answer is kept as "path"
      And the text between "/orders/" and "" in the header "Location" of the answer is kept as "same"
      When GET "${path}" is sent to the Service "portal"
      And the text between "t" and "a" in the answer is kept as "letter"
      Then the length of the answer is at least "${size}"
      When POST "/echo" is sent to the Service "portal"
        """
        ${size}${letter}
        """
        | X-Order | ${order} |
      Then the answer is "${same} 3e"
      When the command "redis-cli GET order:${order}" is run in the master
      Then the answer is "tea"

    Scenario: broken: there is nothing to keep as order
      When POST "/orders" is sent to the Service "portal"
      And the field "/number" of the answer is kept as "order"
      Then the answer has status 201
