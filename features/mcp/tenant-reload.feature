Feature: MCP servers have their tenants again after a restart
  What the document "Tenant Configuration Persistence" guarantees.
  "MCP" stands for each of the documents' servers that can run here.

  @MCP-R1
  Rule: The tenant fedfina is found at mcp:postgres:tenant:fedfina
    Section "Storage Location".

    @shared
    Scenario: it is registered
      Given Redis runs
      And the tenant "fedfina" has a PostgreSQL database with the table "loans"
      When the tenant "fedfina" is registered at the "postgres" server
      Then database 0 holds the tenant "fedfina" of the "postgres" server under "mcp:postgres:tenant:fedfina", with everything that it was given

  @MCP-R2
  Rule: A starting server loads every tenant and makes its pool again
    Section "How It Works".

    Scenario: the server restarts, and the keys are hidden before the first call
      A lookup in Redis would hide that nothing was loaded.

      Given Redis runs
      And 8 tenants are registered at the "MCP" server, among other keys
      When the "MCP" server is deleted
      Then the "MCP" server has these 8 tenants and no other

  @MCP-R3
  Rule: After a rollout restart the server answers without a new registration
    Section "Verification".

    Scenario: its tables are listed as before
      Given Redis runs
      And the tenant "fedfina" has a PostgreSQL database with the table "loans"
      And the tenant "fedfina" is registered at the "MCP" server
      When the "MCP" server is rolled out anew
      Then the "MCP" server works for the tenant "fedfina" as before

  @MCP-R4
  Rule: With an emptyDir a deleted Redis pod loses the tenants although the append-only file is on
    Section "Redis Pod Restarts". A server still has them in memory: they are lost when it restarts too.

    Scenario: Redis and the server are deleted
      Given Redis runs from the variant "emptydir"
      And the tenant "fedfina" is registered at the "MCP" server
      Then Redis has the tenant "fedfina" of the "MCP" server as soon as it can
      When Redis is deleted
      Then Redis is ready within 60 seconds
      And the "MCP" server works for the tenant "fedfina" as before
      When the "MCP" server is deleted
      Then the "MCP" server knows no tenant "fedfina"

  @MCP-R5
  Rule: With a claim it does not
    Section "Recommendations".

    Scenario: Redis and the server are deleted
      Given Redis runs
      And the tenant "fedfina" is registered at the "MCP" server
      When Redis is deleted
      Then Redis is ready within 60 seconds
      When the "MCP" server is deleted
      Then the "MCP" server works for the tenant "fedfina" as before
