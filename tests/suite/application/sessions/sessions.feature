Feature: A request uses an earlier answer

  @PORTAL-1
  Rule: Each scenario has the outcome in its name, and its result has the text after that

    Background:
      Given Redis runs

    Scenario: passed: status 401
      Given the client keeps cookies
      And POST "/login" is sent to the Service "portal"
      And the text between "sid=" and ";" in the header "Set-Cookie" of the answer is kept as "session"
      When "EXISTS session:${session}" is sent to Redis
      Then the answer is 1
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
      When GET "${path}" is sent to the Service "portal"
      Then the length of the answer is at least "${size}"
      When POST "/echo" is sent to the Service "portal"
        """
        ${size}
        """
        | X-Order | ${order} |
      Then the answer is "${order} 3"
      When the command "redis-cli GET order:${order}" is run in the master
      Then the answer is "tea"

    Scenario: broken: there is nothing to keep as order
      When POST "/orders" is sent to the Service "portal"
      And the field "/number" of the answer is kept as "order"
      Then the answer has status 201
