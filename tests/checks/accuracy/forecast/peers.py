"""The forecasts of statsforecast 2.1, from the last five weeks of a case at its own step.

naive    SeasonalNaive with a season of a day.
weekly   The same with a week, once there is one.
ets      AutoETS with a season of a day for hourly values. For longer seasons it is MSTL, which removes the day and,
         after two weeks, the week, and gives the rest to AutoETS.
theta    Theta with a season of a day. Its search takes quadratic time, so above 2,000 values it gets the smoothing
         factor of simple exponential smoothing, as in the original method.
"""

from __future__ import annotations

import numpy as np
from cases import DAY, Case
from statsforecast.models import MSTL, AutoETS, SeasonalNaive, Theta
from statsforecast.theta import auto_theta, forecast_theta


def theta(values: np.ndarray, day: int) -> np.ndarray:
    if len(values) <= 2000:
        return Theta(day).forecast(values, day)["mean"]
    model = auto_theta(values, day, "STM", initial_smoothed=values[0] / 2, alpha=0.5)
    adjusted = values
    if model.get("decompose"):
        season = model["seas_forecast"]["mean"][np.arange(-len(values), 0) % day]
        adjusted = values - season if model["decomposition_type"] == "additive" else values / season
    alpha = np.clip(AutoETS(model="ANN").fit(adjusted).model_["par"][0], 0.1, 0.99)
    return forecast_theta(auto_theta(values, day, "STM", initial_smoothed=adjusted[0] / 2, alpha=alpha), day)["mean"]


def score(case: Case) -> dict[str, list[float]]:
    """Returns the MASE of each peer."""
    day = DAY // case.step
    week = 7 * day
    values = np.array(case.past[-5 * week :])
    # Evaluating the slow smoothers at every point would take minutes.
    jumps = {"trend_jump": day // 10, "low_pass_jump": day // 10}
    ets = AutoETS(day) if day <= 24 else MSTL([day, week] if len(values) > 2 * week else day, stl_kwargs=jumps)
    models = {"naive": SeasonalNaive(day), "weekly": SeasonalNaive(week if len(values) >= week else day), "ets": ets}
    forecasts = {name: model.forecast(values, day)["mean"] for name, model in models.items()}
    forecasts["theta"] = theta(values, day)
    return {name: case.mase(expected.tolist()) for name, expected in forecasts.items()}
