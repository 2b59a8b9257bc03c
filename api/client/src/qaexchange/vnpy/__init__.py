"""A vn.py gateway. Register it with `main_engine.add_gateway(QaexchangeGateway)`.

This is the only part of `qaexchange` that needs vn.py (`pip install 'qaexchange[vnpy]'`).

* `gateway`: the methods that vn.py calls, from any thread.
* `setting`: the connection form.
* `connection`: one login and its background thread.
* `blotter`, `funds`, `quotes`, `contracts`: publish orders, funds and positions, ticks, and contracts.
* `bars`: historical bars.
* `cta`, `portfolio`: run vn.py's strategies in `qaexchange backtest` and `qaexchange run`, without the gateway.
  They share `legs`, `orders`, `offsets` and `variables`.
* `translation`: conversion between the exchange's types and vn.py's.
"""

from qaexchange.vnpy.gateway import QaexchangeGateway

__all__ = ["QaexchangeGateway"]
