//! The `TDIGEST.*` commands.

use keyspace::{Context, Keyspace, format_double};
use module_api::Handler::{Grow, Read};
use module_api::{Args, Command, GrowthRule, Keys, Outcome, limit_work, write_fields};
use resp::Reply;

use super::distribution::Distribution;
use super::{COMPRESSION_MAX, Centroid, TDigest};

const MERGE: &str = "destination:key numkeys:integer source:key@1... [COMPRESSION compression:integer] [OVERRIDE]";
const TRIMMED: &str = "key low_cut_quantile:double high_cut_quantile:double";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("TDIGEST.CREATE",      -2, Grow(create),           "2.4.0", "key [COMPRESSION compression:integer]", "Creates an empty t-digest.").fast(),
    Command::new("TDIGEST.RESET",        2, Grow(reset),            "2.4.0", "key",                         "Removes all observations of a t-digest.").fast(),
    Command::new("TDIGEST.ADD",         -3, Grow(add),              "2.4.0", "key value:double...",         "Adds observations to a t-digest."),
    Command::new("TDIGEST.MERGE",       -4, Grow(merge),            "2.4.0", MERGE,                         "Adds the observations of t-digests to another one.").with_keys(Keys::Merge).grows(MERGE_GROWTH),
    Command::new("TDIGEST.MIN",          2, Read(extreme::<false>), "2.4.0", "key",                         "Returns the smallest observation.").fast(),
    Command::new("TDIGEST.MAX",          2, Read(extreme::<true>),  "2.4.0", "key",                         "Returns the largest observation.").fast(),
    Command::new("TDIGEST.QUANTILE",    -3, Read(quantile),         "2.4.0", "key quantile:double...",      "Estimates the values at quantiles.").fast(),
    Command::new("TDIGEST.CDF",         -3, Read(cdf),              "2.4.0", "key value:double...",         "Estimates the fractions of observations below values.").fast(),
    Command::new("TDIGEST.RANK",        -3, Read(rank::<false>),    "2.4.0", "key value:double...",         "Estimates how many observations are below values.").fast(),
    Command::new("TDIGEST.REVRANK",     -3, Read(rank::<true>),     "2.4.0", "key value:double...",         "Estimates how many observations are above values.").fast(),
    Command::new("TDIGEST.BYRANK",      -3, Read(by_rank::<false>), "2.4.0", "key rank:integer...",         "Estimates the values at ranks, from the smallest.").fast(),
    Command::new("TDIGEST.BYREVRANK",   -3, Read(by_rank::<true>),  "2.4.0", "key reverse_rank:integer...", "Estimates the values at ranks, from the largest.").fast(),
    Command::new("TDIGEST.TRIMMED_MEAN", 4, Read(trimmed_mean),     "2.4.0", TRIMMED,                       "Estimates the mean of the observations between two quantiles."),
    Command::new("TDIGEST.INFO",         2, Read(info),             "2.4.0", "key",                         "Describes a t-digest.").fast(),
];

const DEFAULT_COMPRESSION: u64 = 100;

const NO_KEY: &str = "ERR T-Digest: key does not exist";
const WRONG_KEYWORD: &str = "ERR T-Digest: wrong keyword";
const OVERFLOW: &str = "ERR T-Digest: overflow detected";

fn compression(args: &mut Args<'_>) -> Outcome<u64> {
    let compression = args.integer_or("ERR T-Digest: error parsing compression parameter")?;
    let positive = u64::try_from(compression).ok().filter(|compression| *compression > 0);
    Ok(positive.ok_or("ERR T-Digest: compression parameter needs to be a positive integer")?)
}

fn empty(compression: u64) -> Outcome<TDigest> {
    Ok(TDigest::new(compression).ok_or("ERR T-Digest: allocation failed: the compression is at most 100000")?)
}

fn create(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if !matches!(args.remaining(), 1 | 3) {
        return Err(args.wrong_arity());
    }
    let key = args.bytes()?;
    if keyspace.read_module::<TDigest>(context, key)?.is_some() {
        return Err("ERR T-Digest: key already exists".into());
    }
    let compression = match () {
        () if args.is_empty() => DEFAULT_COMPRESSION,
        () if args.keyword("COMPRESSION") => compression(args)?,
        () => return Err(WRONG_KEYWORD.into()),
    };
    keyspace.put_module(context, key, empty(compression)?);
    reply.ok();
    Ok(())
}

fn reset(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let mut digest = keyspace.edit_module::<TDigest>(context, args.bytes()?)?.ok_or(NO_KEY)?;
    *digest = empty(digest.compression.into())?;
    reply.ok();
    Ok(())
}

fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let mut digest = keyspace.edit_module::<TDigest>(context, args.bytes()?)?.ok_or(NO_KEY)?;
    let values = doubles(args, "ERR T-Digest: error parsing val parameter")?;
    if !values.iter().all(|value| value.is_finite()) {
        return Err("ERR T-Digest: val parameter needs to be a finite number".into());
    }
    if !digest.has_room_for(values.len() as u64) {
        return Err(OVERFLOW.into());
    }
    digest.add(&values);
    reply.ok();
    Ok(())
}

/// A source adds its centroids each time that it is named, until the result is full.
const MERGE_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    let digests = arguments.iter().skip(1).filter_map(|key| keyspace.peek_module::<TDigest>(context, key));
    let count: usize = digests.map(|digest| digest.centroids.len()).sum();
    // Each centroid is copied, sorted and merged.
    limit_work(context, 4 * count as u64)?;
    Some(2 * count.min(TDigest::new(COMPRESSION_MAX)?.capacity()) * size_of::<Centroid>())
});

fn merge(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let mut destination = keyspace.read_module::<TDigest>(context, key)?;
    let count =
        usize::try_from(args.integer_or("ERR T-Digest: error parsing numkeys")?).ok().filter(|count| *count > 0);
    let count = count.ok_or("ERR T-Digest: numkeys needs to be a positive integer")?;
    if args.remaining() < count {
        return Err(args.wrong_arity());
    }
    let (keys, mut wanted): (Vec<_>, _) = (args.drain().take(count).collect(), None);
    while !args.is_empty() {
        if args.keyword("COMPRESSION") {
            wanted = Some(compression(args)?);
        } else if args.keyword("OVERRIDE") {
            destination = None;
        } else {
            return Err(WRONG_KEYWORD.into());
        }
    }
    let sources: Vec<_> = keys.iter().map(|key| read(keyspace, context, key)).collect::<Outcome<_>>()?;
    let highest = sources.iter().map(|source| source.compression).fold(1, u32::max);
    let mut merged = empty(wanted.unwrap_or_else(|| destination.map_or(highest, |digest| digest.compression).into()))?;
    for source in destination.into_iter().chain(sources) {
        if !merged.has_room_for(source.weight) {
            return Err(OVERFLOW.into());
        }
        merged.merge(source);
    }
    // Redis drops the TTL of the destination.
    keyspace.put_module(context, key, merged);
    reply.ok();
    Ok(())
}

fn read<'a>(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Outcome<&'a TDigest> {
    Ok(keyspace.read_module(context, key)?.ok_or(NO_KEY)?)
}

fn doubles(args: &mut Args<'_>, error: &'static str) -> Outcome<Vec<f64>> {
    (0..args.remaining()).map(|_| args.double_or(error)).collect()
}

/// Replies with an estimate for each input, or with NaN if there are no observations.
fn write_estimates(digest: &TDigest, inputs: &[f64], estimate: impl Fn(&Distribution, f64) -> f64, reply: &mut Reply) {
    let distribution = digest.distribution();
    reply.array(inputs.len());
    for input in inputs {
        reply.double(format_double(distribution.map_or(f64::NAN, |known| estimate(known, *input))));
    }
}

fn extreme<const MAX: bool>(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let digest = read(keyspace, context, args.bytes()?)?;
    let extreme = if MAX { digest.max } else { digest.min };
    reply.double(format_double(if digest.weight == 0 { f64::NAN } else { extreme }));
    Ok(())
}

fn quantile(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let digest = read(keyspace, context, args.bytes()?)?;
    let fractions = doubles(args, "ERR T-Digest: error parsing quantile")?;
    if !fractions.iter().all(|fraction| (0.0..=1.0).contains(fraction)) {
        return Err("ERR T-Digest: quantile should be in [0,1]".into());
    }
    write_estimates(digest, &fractions, Distribution::quantile, reply);
    Ok(())
}

fn cdf(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let digest = read(keyspace, context, args.bytes()?)?;
    write_estimates(digest, &doubles(args, "ERR T-Digest: error parsing cdf")?, Distribution::cdf, reply);
    Ok(())
}

fn rank<const REVERSE: bool>(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let distribution = read(keyspace, context, args.bytes()?)?.distribution();
    let values = doubles(args, "ERR T-Digest: error parsing value")?;
    reply.array(values.len());
    for value in values {
        let rank = match distribution {
            None => -2.0,
            Some(known) if value < known.min => {
                if REVERSE {
                    known.weight
                } else {
                    -1.0
                }
            }
            Some(known) if value > known.max => {
                if REVERSE {
                    -1.0
                } else {
                    known.weight
                }
            }
            // Both ranks round a half down.
            Some(known) if REVERSE => known.weight - (known.cdf(value) * known.weight).round(),
            Some(known) => (known.cdf(value) * known.weight - 0.5).ceil(),
        };
        reply.integer(rank as i64);
    }
    Ok(())
}

fn by_rank<const REVERSE: bool>(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let (digest, mut ranks) = (read(keyspace, context, args.bytes()?)?, Vec::new());
    while !args.is_empty() {
        match args.integer_or("ERR T-Digest: error parsing rank")? {
            ..0 => return Err("ERR T-Digest: rank needs to be non negative".into()),
            rank => ranks.push(rank as f64),
        }
    }
    let value_at = |known: &Distribution, rank: f64| match REVERSE {
        false if rank == 0.0 => known.min,
        false if rank >= known.weight => f64::INFINITY,
        false => known.quantile(rank / known.weight),
        true if rank == 0.0 => known.max,
        true if rank >= known.weight => f64::NEG_INFINITY,
        true => known.quantile((known.weight - rank - 1.0) / known.weight),
    };
    write_estimates(digest, &ranks, value_at, reply);
    Ok(())
}

fn trimmed_mean(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let digest = read(keyspace, context, args.bytes()?)?;
    let low = args.double_or("ERR T-Digest: error parsing low_cut_percentile")?;
    let high = args.double_or("ERR T-Digest: error parsing high_cut_percentile")?;
    if ![low, high].iter().all(|fraction| (0.0..=1.0).contains(fraction)) {
        return Err("ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]".into());
    }
    if low >= high {
        return Err("ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile".into());
    }
    reply.double(format_double(digest.distribution().map_or(f64::NAN, |known| known.trimmed_mean(low, high))));
    Ok(())
}

fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let digest = read(keyspace, context, args.bytes()?)?;
    let fields = [
        ("Compression", digest.compression.into()),
        ("Capacity", digest.capacity() as u64),
        ("Merged nodes", digest.centroids.len() as u64),
        ("Unmerged nodes", 0),
        ("Merged weight", digest.weight),
        ("Unmerged weight", 0),
        ("Observations", digest.weight),
        ("Total compressions", digest.compression_count),
        // The size that the digest has in Redis.
        ("Memory usage", 80 + 16 * digest.capacity() as u64),
    ];
    write_fields(&fields, reply);
    Ok(())
}
