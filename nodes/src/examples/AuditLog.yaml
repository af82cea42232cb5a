# Records who changed an account, without the bank details.
format: "2.0"
nodes:
  audit:
    type: AuditLog
    config:
      file_path: audit.jsonl
      actor: ada
      action: change_account
      details: { customer: 7, iban: DE02120300000000202051 }
      redact: [iban]
