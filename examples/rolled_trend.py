"""Follow the trends of several products: `qaexchange backtest examples/rolled_trend.py --play bars/`."""

from statistics import fmean

from qaexchange import Strategy


class RolledTrend(Strategy):
    instruments = ("rb", "m", "TA")
    period = "1d"
    window = 40  # days
    money = 200_000  # the value of each position

    def on_all_bars(self, bars):
        for product, bar in bars.items():
            closes = [one.close for one in self.history(product, self.window, adjust="ratio")]
            side = 1 if bar.close > fmean(closes) else -1
            if len(closes) == self.window and side * self.position(product) <= 0:
                lots = self.money // (bar.close * self.contract(product).volume_multiple)
                self.target(product, side * lots)
