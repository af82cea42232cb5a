# Chooses the host nearest to London that is in the GDPR zone. Without `hosts`, it chooses among those of the cluster.
format: "2.0"
nodes:
  choose:
    type: EdgeAffinity
    config:
      strategy: geographic
      location: [51.5, -0.1]
      compliance_zones: [gdpr]
      hosts:
        - { id: london, location: { latitude: 51.5, longitude: -0.1 } }
        - { id: dublin, location: { latitude: 53.3, longitude: -6.3 }, zones: [gdpr] }
        - { id: helsinki, location: { latitude: 60.2, longitude: 24.9 }, zones: [gdpr] }
