"""Hold one lot in the direction of the trend: `qaexchange backtest examples/moving_average.py`."""

from statistics import fmean

from qaexchange import Strategy


class MovingAverage(Strategy):
    fast = 10  # bars of one minute
    slow = 60

    def on_bar(self, bar):
        closes = [one.close for one in self.history(bar.instrument_id, self.slow)]
        if len(closes) == self.slow:
            rising = fmean(closes[-self.fast :]) > fmean(closes)
            self.target(bar.instrument_id, 1 if rising else -1)
