"""Run `mss-station` as `python -m roamcast.mss_station.cli`."""

import sys

from roamcast.mss_station.cli import main

sys.exit(main())
