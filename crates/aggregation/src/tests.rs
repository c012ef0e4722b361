//! Runs whole pipelines on hashes in memory.

use std::cell::Cell;

use keyspace::Random;
use module_api::{Args, Budget, Outcome};
use resp::{ArgumentRanges, Protocol, Reply, parse_stored, write_command};

use super::*;

const PEOPLE: [&str; 5] = [
    "name=Ann age=30 city=Rome tags=a,b",
    "name=bob age=20 city=Oslo tags=b",
    "name=Cy age=30 city=Rome tags=, note=x",
    "name=Di city=Oslo tags=c",
    "name=Ed age=60 tags=a",
];

/// Hashes with their ids. `name` and `age` are sortable, and `city` and `tags` are the other fields of the schema.
#[derive(Default)]
struct Hashes {
    rows: Vec<(usize, String)>,
    columns: Vec<(String, bool)>,
    reads: Cell<usize>,
}

impl Hashes {
    fn people() -> Self {
        Self { rows: PEOPLE.map(str::to_owned).into_iter().enumerate().collect(), ..Self::default() }
    }

    fn fields(&self, row: usize) -> impl Iterator<Item = (&str, &str)> {
        self.rows[row].1.split(' ').filter_map(|field| field.split_once('='))
    }
}

impl Documents for Hashes {
    fn len(&self) -> usize {
        self.rows.len()
    }

    fn column(&mut self, name: &str, is_loaded: bool) -> Option<Column> {
        let column = Column { id: self.columns.len(), is_sortable: matches!(name, "name" | "age") };
        self.columns.push((name.to_owned(), is_loaded));
        (is_loaded || column.is_sortable || matches!(name, "city" | "tags")).then_some(column)
    }

    fn yielded(&self) -> Vec<String> {
        Vec::new()
    }

    fn value(&self, row: usize, column: Column) -> Outcome<Option<Value>> {
        self.reads.set(self.reads.get() + 1);
        let (name, is_loaded) = &self.columns[column.id];
        Ok(self.fields(row).find(|(field, _)| field == name).map(|found| match found {
            ("age", age) => Value::Number(age.parse().unwrap()),
            ("name", name) if !is_loaded => Value::text(name.to_lowercase()),
            (_, text) => Value::text(text),
        }))
    }

    fn all_fields(&self, row: usize) -> Vec<(Vec<u8>, Value)> {
        self.fields(row).map(|(name, text)| (name.into(), Value::text(text))).collect()
    }

    fn rank(&self, row: usize) -> Vec<u8> {
        self.rows[row].0.to_be_bytes().to_vec()
    }
}

pub(crate) fn show(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::Number(number) => format_number(*number),
        Value::BigInteger(integer) => integer.to_string(),
        Value::Text(text) => String::from_utf8_lossy(text).into_owned(),
        Value::List(items) => format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(",")),
    }
}

fn parse(command: &str) -> Outcome<Pipeline> {
    let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
    write_command(&mut bytes, ["FT.AGGREGATE"].into_iter().chain(command.split_whitespace()).collect::<Vec<_>>());
    let (mut args, mut pipeline) = (Args::new(parse_stored(&bytes, &mut ranges).unwrap(), 1), Pipeline::default());
    while pipeline.parse_step(&mut args)? {}
    args.end().map(|()| pipeline)
}

/// The total and the rows, or the error.
fn run(command: &str, shards: &mut [Hashes]) -> String {
    let budget = Budget::unlimited();
    let result = parse(command).and_then(|pipeline| {
        let parts =
            shards.iter_mut().map(|shard| pipeline.run_on_shard(shard, &budget)).collect::<Outcome<Vec<_>>>()?;
        pipeline.merge(&parts.iter().map(Vec::as_slice).collect::<Vec<_>>(), &budget)
    });
    let property = |(name, value): &(std::sync::Arc<[u8]>, Value)| format!(" {}={}", name.escape_ascii(), show(value));
    let row = |row: &Row| format!(" |{}", row.iter().map(property).collect::<String>());
    result.map_or_else(
        |error| error.to_string(),
        |it| format!("{}{}", it.total, it.rows.iter().map(row).collect::<String>()),
    )
}

/// Each line is a pipeline, ` => ` and its result.
fn cases(table: &str) -> impl Iterator<Item = (&str, &str)> {
    table.lines().map(|line| line.trim().split_once(" => ").unwrap())
}

const RESULTS: &str = "LIMIT 0 0 => 5
    LOAD 4 @note name AS n LIMIT 1 2 => 5 | n=bob | note=x n=Cy
    LOAD * APPLY upper(@name) AS name LIMIT 1 1 => 5 | name=BOB age=20 city=Oslo tags=b
    FILTER exists(@age)&&@age>20 APPLY @age*2 => 3 | age=30 @age*2=60 | age=30 @age*2=60 | age=60 @age*2=120
    SORTBY 2 @age DESC LOAD 1 name => 5 | age=60 name=Ed | age=30 name=Cy | age=30 name=Ann | age=20 name=bob | name=Di
    LIMIT 1 2 SORTBY 1 @name LOAD 1 name => 5 | name=bob | name=Cy
    SORTBY 3 @city @name DESC MAX 2 FILTER @name!='di' => 4 | city=Oslo name=bob
    GROUPBY 1 @city REDUCE SUM 1 age AS s => 3 | city=nil s=60 | city=Oslo s=20 | city=Rome s=60
    GROUPBY 0 REDUCE MIN 1 age AS a REDUCE MAX 1 age AS b REDUCE AVG 1 age AS c => 1 | a=20 b=60 c=35
    GROUPBY 0 REDUCE STDDEV 1 age AS d REDUCE SUM 1 city AS s => 1 | d=17.3205080757 s=nan
    GROUPBY 0 REDUCE QUANTILE 2 @age 0.5 => 1 | __generated_aliasquantileage,0.5=30
    GROUPBY 0 REDUCE TOLIST 1 age AS l REDUCE COUNT_DISTINCTISH 1 city AS n => 1 | l=[20,30,60] n=2
    GROUPBY 0 REDUCE FIRST_VALUE 4 name BY city DESC AS a REDUCE FIRST_VALUE 3 name BY age AS b => 1 | a=ann b=bob
    SORTBY 2 @name DESC GROUPBY 0 REDUCE FIRST_VALUE 1 age AS a => 1 | a=60
    GROUPBY 0 REDUCE RANDOM_SAMPLE 2 age 3 AS s GROUPBY 1 @s REDUCE COUNT 0 AS n GROUPBY 0 REDUCE SUM 1 n AS n \
    => 1 | n=3
    LOAD 1 tags APPLY split(@tags) AS t GROUPBY 1 @t REDUCE COUNT 0 AS n SORTBY 1 @n MAX 2 => 4 | t=nil n=1 | t=c n=1
    FILTER 0 GROUPBY 0 REDUCE COUNT 0 => 0";

#[test]
fn pipelines_give_their_rows() {
    for (command, expected) in cases(RESULTS) {
        assert_eq!(run(command, &mut [Hashes::people()]), expected, "{command}");
    }
}

#[test]
fn errors_do_not_need_rows() {
    let table = "APPLY @city AS c => Property `city` not loaded nor in pipeline
        SORTBY 1 @x => Property `x` not loaded nor in schema
        GROUPBY 0 GROUPBY 1 @age => No such property `age`
        GROUPBY 0 REDUCE SUM 1 @x => Property is not present in document or pipeline: `x`
        GROUPBY 1 @age REDUCE COUNT 0 AS age => Property `age` specified more than once
        GROUPBY 1 age => Bad arguments for GROUPBY: Unknown property `age`. Did you mean `@age`?
        GROUPBY 0 REDUCE COLLECT 0 => The reducer COLLECT is not supported
        GROUPBY 0 REDUCE SUM 0 => Missing arguments for SUM
        GROUPBY 0 REDUCE QUANTILE 2 age 2 => Percentage must be between 0.0 and 1.0
        GROUPBY 0 LOAD * => LOAD cannot be applied after projectors or reducers
        LOAD 2 a => Bad arguments for LOAD: Expected an argument, but none provided
        SORTBY 1 age => MISSING ASC or DESC after sort field (age)
        LIMIT 0 -1 => LIMIT needs two numeric arguments";
    for (command, expected) in cases(table) {
        assert_eq!(run(command, &mut [Hashes::default()]), expected, "{command}");
    }
}

#[test]
fn the_result_does_not_depend_on_the_shards() {
    let others = ["", "LOAD * SORTBY 1 @age LIMIT 7 40", "GROUPBY 2 @city @age REDUCE RANDOM_SAMPLE 2 name 3"];
    for seed in 0..8 {
        let mut random = Random::new(seed);
        let rows: Vec<_> = (0..random.below(200))
            .map(|id| {
                let [name, age, city, a, b] = [50, 40, 4, 3, 3].map(|bound| random.below(bound));
                let optional =
                    [format!("age={age}"), format!("city=c{city}")].map(|it| it.repeat(random.below(5).min(1)));
                (id, format!("name=N{name} {} tags={a},{b}", optional.join(" ")))
            })
            .collect();
        for command in cases(RESULTS).map(|(command, _)| command).chain(others) {
            let results = [1, 2, 3, 4].map(|count| {
                let mut shards: Vec<_> = (0..count).map(|_| Hashes::default()).collect();
                rows.iter().for_each(|row| shards[random.below(count)].rows.push(row.clone()));
                run(command, &mut shards)
            });
            assert!(results.iter().all(|result| *result == results[0]), "seed {seed}: {command}: {results:#?}");
        }
    }
}

#[test]
fn only_the_top_rows_are_loaded() {
    let rows = (0..500).map(|id| (id, format!("age={} city=c", id * 7 % 500))).collect();
    let mut shards = [Hashes { rows, ..Hashes::default() }];
    let result = run("LOAD 1 city SORTBY 2 @age DESC LIMIT 1 2", &mut shards);
    assert_eq!((result.as_str(), shards[0].reads.get()), ("500 | city=c age=498 | city=c age=497", 503));
}

#[test]
fn pipelines_are_bounded() {
    let error = |command: &str| run(command, &mut [Hashes::people()]);
    assert_eq!(error(&"FILTER 1 ".repeat(129)), "The pipeline has more than 128 steps");
    assert_eq!(error(&format!("LOAD 5000 {}", "a ".repeat(5000))), "The pipeline names more than 4096 properties");
    let list = format!("split('{}')", "a,".repeat(101));
    let product = format!("APPLY {list} AS a APPLY @a AS b APPLY @a AS c GROUPBY 3 @a @b @c");
    assert!(error(&product).ends_with("limit of 1000000 groups"));
    let doubling = format!("APPLY @name AS a {}", "APPLY format('%s%s',@a,@a) AS a ".repeat(40));
    assert!(error(&doubling).ends_with("exceed the limit of 64 MiB"));
    let mut many = Hashes { rows: (0..5000).map(|id| (id, String::new())).collect(), ..Hashes::default() };
    let stopped = Pipeline::default().run_on_shard(&mut many, &Budget::new(&|_, _| Err("Timeout".into())));
    assert_eq!(stopped, Err("Timeout".into()));
}

#[test]
fn damaged_parts_do_not_panic() {
    let budget = Budget::unlimited();
    for pipeline in cases(RESULTS).map(|(command, _)| parse(command).unwrap()) {
        let part = pipeline.run_on_shard(&mut Hashes::people(), &budget).unwrap();
        for at in 0..part.len() {
            assert!(pipeline.merge(&[&part[..at]], &budget).is_err());
            for byte in [0, 4, 0xff] {
                let mut damaged = part.clone();
                damaged[at] = byte;
                drop(pipeline.merge(&[&damaged], &budget));
            }
        }
    }
}

#[test]
fn a_pipeline_describes_itself() {
    let mut pipeline = parse("LOAD 4 @a $.b AS c FILTER @d SORTBY 1 @e").unwrap();
    assert_eq!((pipeline.loads(), pipeline.has_limit()), ((vec!["a", "$.b"], false), false));
    assert_eq!(["a", "d", "e", "f"].map(|name| pipeline.uses(name)), [true, true, true, false]);
    pipeline.push_limit(0, 1);
    assert!(pipeline.has_limit());
}

#[test]
fn rows_are_written_in_both_protocols() {
    let resp3 = "%5 +attributes *0 +format +STRING +results *1 %2 +extra_attributes %1 $1 a $1 1 +values *0 \
        +total_results :7 +warning *0 ";
    for (protocol, expected) in [(Protocol::Resp2, "*2 :7 *2 $1 a $1 1 "), (Protocol::Resp3, resp3)] {
        let mut reply = Reply::new(protocol);
        write_rows(7, &[vec![(b"a"[..].into(), Value::Number(1.0))]], &mut reply);
        assert_eq!(String::from_utf8_lossy(reply.as_bytes()).replace("\r\n", " "), expected);
    }
}
