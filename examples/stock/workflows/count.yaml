# Books a delivery or a sale at the site that runs it. It needs no other site.
format: "2.0"
name: count
inputs:
  product: { type: string, required: true, to: book.key }
  pieces: { type: integer, required: true, description: Negative for a sale, to: book.data }
nodes:
  book:
    type: EdgeData
    config: { action: add, collection: stock }
