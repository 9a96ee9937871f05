"""The LOP protocol of Takamura et al.: reliable FIFO broadcast across clusters that are joined by gateways.

An *element* is a station or a gateway. An entry passes three levels at each element: stored (1), stable, that is,
stored by all (2), and known by all to be stable (3). Names in capitals, such as GSEQ and GAL, are the paper's. Stations
use the different design in `fifo_broadcast`; docs/internals/clusters.md compares the two.
"""
