> FT.CREATE i SCHEMA t TEXT n NUMERIC
OK
> HSET a t hello n 1
(integer) 2
> HSET b t world n 2
(integer) 2
# The times are in milliseconds. No time passes in these scripts.
> FT.PROFILE i SEARCH QUERY "hello @n:[0 5]" NOCONTENT
1) 1) (integer) 1
   2) "a"
2) 1) Shards
   2) 1) 1) Total profile time
         2) "0"
         3) Iterators profile
         4) 1) Type
            2) INTERSECT
            3) Time
            4) "0"
            5) Estimated number of matches
            6) (integer) 1
            7) Child iterators
            8) 1) 1) Type
                  2) TEXT
                  3) Term
                  4) "hello"
                  5) Time
                  6) "0"
                  7) Estimated number of matches
                  8) (integer) 1
               2) 1) Type
                  2) NUMERIC
                  3) Term
                  4) "n"
                  5) Time
                  6) "0"
                  7) Estimated number of matches
                  8) (integer) 2
   3) Coordinator
   4) (empty array)
> FT.PROFILE i AGGREGATE LIMITED QUERY * GROUPBY 0 REDUCE SUM 1 @n AS sum
1) 1) (integer) 1
   2) 1) "sum"
      2) "3"
2) 1) Shards
   2) 1) 1) Total profile time
         2) "0"
         3) Iterators profile
         4) 1) Type
            2) WILDCARD
            3) Time
            4) "0"
            5) Estimated number of matches
            6) (integer) 2
   3) Coordinator
   4) (empty array)
> FT.PROFILE i SEARCH hello NOCONTENT
(error) SEARCH_PARSE_ARGS The QUERY keyword is expected
