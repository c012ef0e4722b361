> TDIGEST.CREATE d
OK
> TDIGEST.CDF d 1
1) "nan"
> TDIGEST.ADD d 1 2 2 3 3 3 4 4 4 4
OK
> TDIGEST.CDF d -inf 1 1.5 2 3.9 4 5
1) "0"
2) "0.05"
3) "0.1"
4) "0.2"
5) "0.6"
6) "0.8"
7) "1"
> TDIGEST.CDF d x
(error) ERR T-Digest: error parsing cdf
