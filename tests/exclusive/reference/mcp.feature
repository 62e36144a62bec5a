Feature: The Redis in k8s/mcp
  Exact values and labels of the example manifests, which the document leaves open.

  @TENANTS-1
  Rule: The example manifests do what their README says

    Scenario: in a restricted network
      Given Redis runs from the variant "restricted"
      Then new connections reach each Redis pod as listed
        | namespace | label                                      | port | comes through |
        | mcp       | app.kubernetes.io/component: tenant-server | 6379 | yes           |
        | mcp       | app: mcp-calculator-server                 | 6379 | no            |
        | default   | app.kubernetes.io/component: tenant-server | 6379 | no            |
      When the tenant "acme" is registered at the "MCP" server
      Then the "MCP" server has stored the tenant "acme" in its own database
