# Queries one device. Needs a GraphQL service.
format: "2.0"
nodes:
  device:
    type: GraphQL
    config:
      endpoint: http://127.0.0.1:8000/graphql
      query: "query ($id: ID!) { device(id: $id) { name } }"
      variables: { id: "7" }
