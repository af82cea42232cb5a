# Overrides default settings with those of a site.
format: "2.0"
nodes:
  settings:
    type: Merge
    config:
      merge_type: merge_dict
      data1: { unit: celsius, limit: 30 }
      data2: { limit: 45 }
