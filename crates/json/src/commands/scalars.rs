//! The commands that change numbers, booleans and strings.

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome};
use resp::{Protocol, Reply};

use super::target::{Target, wrong_type};
use super::update::Update;
use crate::parse::parse_operand;
use crate::path::{Dialect, Path};
use crate::print::{self, Printer, Style};
use crate::reply::write_number;
use crate::value::{Node, Number, Value};

/// An operation on two numbers. The result is an integer if both are.
struct Arithmetic {
    event: &'static str,
    /// `None` on overflow.
    on_integers: fn(i128, i128) -> Option<i128>,
    on_floats: fn(f64, f64) -> f64,
}

pub(super) fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let sum =
        Arithmetic { event: "json.numincrby", on_integers: i128::checked_add, on_floats: |one, other| one + other };
    sum.run(keyspace, args, context, reply)
}

pub(super) fn multiply(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let product =
        Arithmetic { event: "json.nummultby", on_integers: i128::checked_mul, on_floats: |one, other| one * other };
    product.run(keyspace, args, context, reply)
}

pub(super) fn power(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let on_integers = |base: i128, exponent| base.checked_pow(u32::try_from(exponent).ok()?);
    Arithmetic { event: "json.numpowby", on_integers, on_floats: libm::pow }.run(keyspace, args, context, reply)
}

impl Arithmetic {
    fn run(self, keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
        let (target, operand) = (Target::parse(args)?, parse_operand(args.text()?));
        let accepts = |value: Value<'_>| matches!(value, Value::Number(_));
        let updated =
            Update { target, event: self.event, accepts, shifts: false }.run(keyspace, context, |node, _| {
                // As in Redis, a wrong operand is an error only if the path has a number.
                let (Value::Number(number), Value::Number(operand)) =
                    (node.value(), operand.as_ref().map_err(Clone::clone)?.value())
                else {
                    return Err("bad input number".into());
                };
                let result = self.apply(number, operand, context)?;
                *node = Node::of(Value::Number(result));
                Ok(Some(result))
            })?;
        if reply.protocol() == Protocol::Resp3 {
            return updated.reply(false, "", reply, |number, reply| write_number(*number, Dialect::of(context), reply));
        }
        if target.path.is_legacy() {
            let write = |number: &Number, reply: &mut Reply| reply.bulk(print::compact(Value::Number(*number)));
            return updated.reply(true, "does not contains a number", reply, write);
        }
        let mut printer = Printer::new(Style::default());
        printer.array(updated.results.iter().map(|result| result.map_or(Value::Null, Value::Number)));
        reply.bulk(printer.finish()?);
        Ok(())
    }

    fn apply(&self, number: Number, operand: Number, context: &Context) -> Outcome<Number> {
        let is_unsigned = matches!(number, Number::Unsigned(_)) || matches!(operand, Number::Unsigned(_));
        let dialect = Dialect::of(context);
        let integers = number.to_integer().zip(operand.to_integer());
        if let Some((number, operand)) = integers.filter(|_| !is_unsigned || dialect != Dialect::Frozen) {
            if is_unsigned && dialect == Dialect::Replayed {
                return Err("ERR Redis may have rounded an integer from 2^63, so this write cannot be replayed".into());
            }
            if is_unsigned {
                context.differs_on_redis.set(Some("Redis may round an integer from 2^63"));
            }
            let result = (self.on_integers)(number, operand);
            let signed = result.and_then(|result| i64::try_from(result).ok()).map(Number::Integer);
            let unsigned = result.and_then(|result| u64::try_from(result).ok()).map(Number::of_unsigned);
            // As in Redis, a signed integer overflows at 2^63.
            return signed.or_else(|| unsigned.filter(|_| is_unsigned)).ok_or_else(|| "ERR numeric overflow".into());
        }
        let result = (self.on_floats)(number.to_float(), operand.to_float());
        if result.is_finite() { Ok(Number::Float(result)) } else { Err("ERR result is not a number".into()) }
    }
}

pub(super) fn toggle(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (target, accepts) = (Target::parse(args)?, |value: Value<'_>| matches!(value, Value::Bool(_)));
    let updated =
        Update { target, event: "json.toggle", accepts, shifts: false }.run(keyspace, context, |node, _| {
            let inverse = matches!(node.value(), Value::Bool(false));
            *node = Node::of(Value::Bool(inverse));
            Ok(Some(inverse))
        })?;
    let is_legacy = target.path.is_legacy();
    updated.reply(is_legacy, "not a bool", reply, |value, reply| {
        if is_legacy { reply.bulk(value.to_string()) } else { reply.integer((*value).into()) }
    })
}

pub(super) fn append(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let target =
        if args.remaining() > 2 { Target::parse(args)? } else { Target { key: args.bytes()?, path: Path::DEFAULT } };
    let (suffix, accepts) = (parse_operand(args.text()?), |value: Value<'_>| matches!(value, Value::String(_)));
    let update = Update { target, event: "json.strappend", accepts, shifts: false };
    let updated = update.run(keyspace, context, |node, site| {
        let (Value::String(text), Value::String(suffix)) =
            (node.value(), suffix.as_ref().map_err(Clone::clone)?.value())
        else {
            return Err(wrong_type("string"));
        };
        site.budget.spend(text.len() / 64)?;
        let joined = [text, suffix].concat();
        *node = Node::of(Value::String(&joined));
        Ok(Some(joined.len()))
    })?;
    updated.reply(target.path.is_legacy(), "not a string", reply, |length, reply| reply.count(*length))
}
