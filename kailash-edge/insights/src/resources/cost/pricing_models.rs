//! Recommends spot (preemptible) or reserved (always billed) pricing for the current machine of a resource.

use super::optimizer::HOURS_PER_MONTH;
use super::{CostOptimizer, Pricing, Provider, ReservationRecommendation, SpotRecommendation};

impl CostOptimizer {
    /// Returns the potential savings of spot machines, regardless of the risk tolerance. Only the recommended strategy
    /// depends on the tolerance.
    #[must_use]
    pub fn spot_recommendations(&self, edge_nodes: &[&str]) -> Vec<SpotRecommendation> {
        let selected = self.ledgers.iter().filter(|(key, ledger)| {
            ledger.pricing == Pricing::OnDemand
                && (edge_nodes.is_empty() || edge_nodes.contains(&key.edge_node()))
        });
        let offers = selected.filter_map(|(key, ledger)| {
            let price = self.current_price(ledger)?;
            let hours = ledger.monthly_hours();
            let current = price.on_demand * hours;
            let spot = price.spot? * hours;
            let max_risk = self.settings.risk_tolerance.max_interruption_risk();
            let strategy = match price.interruption {
                Some(risk) if risk <= max_risk => "run on spot, with on-demand machines as a fallback",
                Some(_) => "only for work that can be repeated: the interruption risk exceeds the tolerance",
                None => "determine the interruption rate first: the price table does not list it",
            };
            Some(SpotRecommendation {
                key: key.clone(),
                current_on_demand_cost: current,
                spot_cost: spot,
                potential_savings: current - spot,
                savings_percentage: (1.0 - spot / current) * 100.0,
                interruption_risk: price.interruption,
                recommended_strategy: strategy.to_owned(),
            })
        });
        offers.filter(|offer| offer.potential_savings > 0.0).collect()
    }

    /// Returns the reservations that save money at the current usage. An empty `providers` selects all providers.
    #[must_use]
    pub fn reservation_recommendations(&self, providers: &[Provider]) -> Vec<ReservationRecommendation> {
        let selected = self.ledgers.iter().filter(|(_, ledger)| {
            ledger.pricing != Pricing::Reserved
                && (providers.is_empty() || providers.contains(&ledger.provider))
        });
        let offers = selected.filter_map(|(key, ledger)| {
            let price = self.current_price(ledger)?;
            let monthly_cost = price.reserved? * HOURS_PER_MONTH;
            let hours = ledger.monthly_hours();
            let on_demand_equivalent = price.on_demand * hours;
            Some(ReservationRecommendation {
                key: key.clone(),
                provider: price.provider,
                commitment_length: price.commitment,
                monthly_cost,
                on_demand_equivalent,
                total_savings: (on_demand_equivalent - monthly_cost) * f64::from(price.commitment),
                utilization_requirement: monthly_cost / (price.on_demand * HOURS_PER_MONTH),
                utilization: hours / HOURS_PER_MONTH,
            })
        });
        offers.filter(|offer| offer.total_savings > 0.0).collect()
    }
}
