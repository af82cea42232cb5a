//! Other terms for the same machine: spot can be taken away, reserved is paid for whether used or not.

use super::optimizer::MONTH;
use super::{CostOptimizer, Pricing, Provider, ReservationRecommendation, SpotRecommendation};

impl CostOptimizer {
    /// What spot machines would save, whatever the risk tolerance; the advice takes it into account.
    #[must_use]
    pub fn spot_recommendations(&self, edge_nodes: &[&str]) -> Vec<SpotRecommendation> {
        let chosen = self.ledgers.iter().filter(|(key, ledger)| {
            ledger.pricing == Pricing::OnDemand
                && (edge_nodes.is_empty() || edge_nodes.contains(&key.edge_node()))
        });
        let offers = chosen.filter_map(|(key, ledger)| {
            let price = self.current_price(ledger)?;
            let hours = ledger.monthly_hours();
            let (current, spot) = (price.on_demand * hours, price.spot? * hours);
            let tolerated = self.settings.risk_tolerance.interruption();
            let strategy = match price.interruption {
                Some(risk) if risk <= tolerated => "run on spot, with on-demand machines to fall back on",
                Some(_) => "only for work that can be repeated: interruptions are likelier than tolerated",
                None => "find out how often machines are interrupted first: the price table doesn't say",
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

    /// Where a commitment pays at the present use. `providers` empty means all.
    #[must_use]
    pub fn reservation_recommendations(&self, providers: &[Provider]) -> Vec<ReservationRecommendation> {
        let chosen = self.ledgers.iter().filter(|(_, ledger)| {
            ledger.pricing != Pricing::Reserved
                && (providers.is_empty() || providers.contains(&ledger.provider))
        });
        let offers = chosen.filter_map(|(key, ledger)| {
            let price = self.current_price(ledger)?;
            let (monthly_cost, hours) = (price.reserved? * MONTH, ledger.monthly_hours());
            let on_demand_equivalent = price.on_demand * hours;
            Some(ReservationRecommendation {
                key: key.clone(),
                provider: price.provider,
                commitment_length: price.commitment,
                monthly_cost,
                on_demand_equivalent,
                total_savings: (on_demand_equivalent - monthly_cost) * f64::from(price.commitment),
                utilization_requirement: monthly_cost / (price.on_demand * MONTH),
                utilization: hours / MONTH,
            })
        });
        offers.filter(|offer| offer.total_savings > 0.0).collect()
    }
}
