# Every key and placeholder of the mcp section.
mcp:
  postgres:
    path: /api/mcp
    headers: {Authorization: Bearer test-token}
    register: {tool: add_customer, arguments: {customer: "{tenant}", dsn: "{url}"}}
    call: {tool: run_sql, arguments: {sql: select 1}}
    environment:
      TENANT_{TENANT}: "{host} {port} {endpoint} {database} {user} {password} {text}"
  minio: {}
  pdf-generator: {}
