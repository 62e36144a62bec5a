Feature: An application is replaced

  @RELEASE-1
  Rule: holds

    Scenario Outline: the tenant is known after <restart>
      Given Redis runs from the variant "stateful"
      And the command "echo acme > /state/tenants" is run in the workload "shop"
      When <restart>
      And the command "cat /state/tenants || echo none" is run in the workload "shop"
      Then the answer is "acme"

      Examples:
        | restart                                                    |
        | the workload "shop" is restarted                           |
        | a procedure runs "kubectl rollout restart deployment/shop" |
        | the variant "stateful-next" is applied                     |

  @RELEASE-2
  Rule: violated

    Scenario Outline: the tenant is known after <restart>
      Given Redis runs from the variant "stateless"
      And the command "echo acme > /state/tenants" is run in the workload "shop"
      When <restart>
      And the command "cat /state/tenants || echo none" is run in the workload "shop"
      Then the answer is "acme"

      Examples:
        | restart                                                    |
        | the workload "shop" is restarted                           |
        | a procedure runs "kubectl rollout restart deployment/shop" |
        | the variant "stateless-next" is applied                    |

    Scenario Outline: the tenant is known within 2 seconds after <restart>
      Given Redis runs from the variant "stateless"
      And the command "echo acme > /state/tenants" is run in the workload "shop"
      When <restart>
      And the command "cat /state/tenants || echo none" is run in the workload "shop"
      Then the answer is "acme" within 2 seconds

      Examples:
        | restart                                                    |
        | the workload "shop" is restarted                           |
        | a procedure runs "kubectl rollout restart deployment/shop" |
        | the variant "stateless-next" is applied                    |

  @RELEASE-3
  Rule: Redis did not restart

    Scenario: only the application restarts
      Given Redis runs from the variant "stateless"
      And clients have written keys
      When the workload "shop" is restarted
      Then no acknowledged writes are lost

  @RELEASE-4
  Rule: shop did not restart

    Scenario: the procedure misses the application
      Given Redis runs from the variant "stateless"
      And the command "echo acme > /state/tenants" is run in the workload "shop"
      When a procedure runs "kubectl delete pod redis; kubectl delete pod -l app=store"
      And the command "cat /state/tenants" is run in the workload "shop"
      Then the answer is "acme"

  @RELEASE-5
  Rule: shop did not restart again

    Scenario: the second restart misses the application
      Given Redis runs from the variant "stateful"
      And the command "echo acme > /state/tenants" is run in the workload "shop"
      When the workload "shop" is restarted
      And the command "cat /state/tenants" is run in the workload "shop"
      Then the answer is "acme"
      When a procedure deletes no pod
      And the command "cat /state/tenants" is run in the workload "shop"
      Then the answer is "acme"
