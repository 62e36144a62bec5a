Feature: MCP servers reload their tenants after a restart
  The guarantees of the document "Tenant Configuration Persistence".
  "MCP" stands for each of the documents' servers that can run here.

  @MCP-R1
  Rule: The tenant fedfina is stored under mcp:postgres:tenant:fedfina
    Section "Storage Location".

    @shared
    Scenario: the tenant is registered
      Given Redis runs
      And the tenant "fedfina" has a PostgreSQL database with the table "loans"
      When the tenant "fedfina" is registered at the "postgres" server
      Then database 0 holds the tenant "fedfina" of the "postgres" server under "mcp:postgres:tenant:fedfina", with all its parameters

  @MCP-R2
  Rule: At startup a server loads every tenant and recreates its connection pool
    Section "How It Works".
    Our example: the MCP servers are our own, written from the document.

    @demo
    Scenario: the server restarts, and the keys are hidden before the first call
      Otherwise a server that loaded nothing could still find each tenant in Redis.

      Given Redis runs
      And 8 tenants are registered at the "MCP" server, among other keys
      When the "MCP" server is deleted
      Then the "MCP" server has these 8 tenants and no other

  @MCP-R3
  Rule: After a rollout restart the server answers without a new registration
    Section "Verification".

    Scenario: the tenant's tables are listed as before
      Given Redis runs
      And the tenant "fedfina" has a PostgreSQL database with the table "loans"
      And the tenant "fedfina" is registered at the "MCP" server
      When the "MCP" server is rolled out
      Then the "MCP" server works for the tenant "fedfina" as before

  @MCP-R4
  Rule: With an emptyDir, deleting the Redis pod loses the tenants, even with the append-only file
    Section "Redis Pod Restarts". A server still has them in memory: they are lost when it restarts too.

    @demo
    Scenario: Redis and the server are deleted
      Given Redis runs from the variant "emptydir"
      And the tenant "fedfina" is registered at the "MCP" server
      Then Redis eventually has the tenant "fedfina" of the "MCP" server
      When Redis is deleted
      Then Redis is ready within 60 seconds
      And the "MCP" server works for the tenant "fedfina" as before
      When the "MCP" server is deleted
      Then the "MCP" server knows no tenant "fedfina"

  @MCP-R5
  Rule: With a claim, deleting the Redis pod keeps the tenants
    Section "Recommendations".
    Our example: the claim is named redis-data-pvc, as in the document on the setup, and not redis-pvc.

    @demo
    Scenario: Redis and the server are deleted
      Given Redis runs
      And the tenant "fedfina" is registered at the "MCP" server
      When Redis is deleted
      Then Redis is ready within 60 seconds
      When the "MCP" server is deleted
      Then the "MCP" server works for the tenant "fedfina" as before
