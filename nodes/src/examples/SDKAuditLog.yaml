# Creates an audit entry, as AuditLogNode of the Kailash SDK for Python does.
format: "2.0"
nodes:
  audit:
    type: SDKAuditLog
    config:
      event_type: login
      user_id: ada
      message: signed in
      event_data: { terminal: hall-1 }
