# Creates a record of a model. On a host, the record is replicated and outlasts the run.
format: "2.0"
nodes:
  add:
    type: EdgeModel
    config:
      model:
        name: product
        key: sku
        edge_enabled: true
        fields:
          - { name: sku, type: text }
          - { name: stock, type: integer, default: 0 }
      operation: create
      record: { sku: bolt }
