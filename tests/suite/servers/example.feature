Feature: The example MCP server
  What our example server does beyond the documents. Other servers are not held to this.

  @EXAMPLE-1
  Rule: Any name and any text is stored as it is

    Scenario: a tenant has something at each server, and registers at all at once
      Given Redis runs
      And the tenant "acme" has a PostgreSQL database with the table "loans"
      And the tenant "acme" has an object store with the bucket "letters"
      When the tenant "acme" is registered at the "postgres", "minio" and "pdf-generator" servers at once
      Then database 0 holds the tenant "acme" of the "postgres" server under "mcp:postgres:tenant:acme", with all its parameters
      And database 1 holds the tenant "acme" of the "minio" server under "mcp:minio:tenant:acme", with all its parameters
      And database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with all its parameters

    Scenario: names that could be taken for somebody else's
      Given Redis runs
      And the tenant "acme" is registered at the "pdf-generator" server
      When a client tries to register these tenants at the "pdf-generator" server
        | name        | repeated |
        | ACME        | 1        |
        | ac*         | 1        |
        | acme:tenant | 1        |
        | ../acme     | 1        |
        | x           | 255      |
        | é           | 200      |
      Then each tenant is stored under its own name, or refused and not stored
      And database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with all its parameters

    Scenario: 64 KiB of special characters come back as they were
      Given Redis runs
      When the tenant "Łódź: a*b?[c]{d} \e" is registered at the "pdf-generator" server with 64 KiB of special characters
      Then database 2 holds the tenant "Łódź: a*b?[c]{d} \e" of the "pdf-generator" server under "mcp:pdf-generator:tenant:Łódź: a*b?[c]{d} \e", with all its parameters

  @EXAMPLE-2
  Rule: It starts in spite of service links and damaged entries

    Scenario: REDIS_PORT is a service link
      Kubernetes sets REDIS_PORT to an address for every Service that is called redis.

      Given Redis runs and the servers have only the variables that Kubernetes sets
      When the tenant "acme" is registered at the "pdf-generator" server
      Then database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with all its parameters

    Scenario: there are 10,000 tenants and some damaged entries
      Given Redis runs
      And Redis holds 10000 tenants of the "pdf-generator" server, and some invalid entries
      When the "pdf-generator" server is deleted
      Then the "pdf-generator" server has these 10000 tenants and no other

  @EXAMPLE-3
  Rule: A failed registration is undone, and a delayed one is completed

    Scenario: what a tenant has cannot be reached
      Given Redis runs
      When a client tries to register the tenant "out-of-reach" at the "postgres" server
      Then it is refused, and the "postgres" server knows no tenant "out-of-reach"

    Scenario: Redis refuses it
      Given Redis runs
      When Redis takes no more writes
      And a client tries to register the tenant "acme" at the "pdf-generator" server
      Then it is refused, and the "pdf-generator" server knows no tenant "acme"

    Scenario: Redis goes and comes back
      Given Redis runs
      And the tenant "before" is registered at the "pdf-generator" server
      When Redis is scaled to zero
      And the tenant "meanwhile" is registered at the "pdf-generator" server
      Then the server warns that the tenant is not stored yet
      And the "pdf-generator" server works for the tenant "before" as before
      When Redis is scaled up again
      Then Redis eventually has the tenant "meanwhile" of the "pdf-generator" server

  @EXAMPLE-4
  Rule: It follows the protocol and speaks TLS

    Scenario: the document's request as it is written
      It opens no session and accepts no answer that a server may give.

      Given Redis runs
      When the "postgres" server gets this request, as JSON and with no other header
        """
        {"jsonrpc":"2.0","method":"tools/call","params":{"name":"list_tables","arguments":{"tenant_id":"fedfina"}},"id":1}
        """
      Then it is answered with status 406

    Scenario: with TLS
      Given the runbook's "tls-certificates" procedure has been run
      And Redis runs from the variant "tls"
      Then no Redis and no Sentinel answers without TLS
      When the tenant "acme" is registered at the "pdf-generator" server
      Then database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with all its parameters

  @EXAMPLE-5
  Rule: Its page names the next database

    Scenario: it is 3
      Given the manifests
      Then the next available database in "REDIS_DATABASE_PATTERN.md" is 3
