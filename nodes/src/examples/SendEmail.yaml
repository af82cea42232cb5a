# Sends a report with an attachment. Needs an SMTP server.
#
#   $ echo pieces,412 > shift.csv
format: "2.0"
nodes:
  mail:
    type: SendEmail
    config:
      server: smtp://127.0.0.1:2525
      from: Press 7 <press7@plant.example>
      to: shift@plant.example
      subject: Report of the early shift
      text: The figures are attached.
      attachments: [shift.csv]
