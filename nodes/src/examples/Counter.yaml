# Numbers the visits of each page.
format: "2.0"
nodes:
  visits:
    type: Counter
    config:
      data: [{ page: home }, { page: prices }, { page: home }]
      key: page
