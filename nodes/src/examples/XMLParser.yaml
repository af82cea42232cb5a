# Reads the weighings in the report of a scale as rows, each with the name of its scale.
format: "2.0"
nodes:
  parse:
    type: XMLParser
    config:
      xml: <Report scale="north"><Weighing id="7"><Kg>12.5</Kg></Weighing></Report>
      rows: Weighing
      keep: { scale: Report/@scale }
