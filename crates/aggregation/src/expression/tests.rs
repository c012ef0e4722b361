use keyspace::Random;

use super::*;
use crate::tests::show;

/// Evaluates with `@n` = 3, `@s` = "Hello" and `@a b` = null. Other properties are missing.
fn evaluate(text: &str) -> String {
    let result = Expression::parse(text.as_bytes()).and_then(|expression| {
        let property = |at: usize| match expression.properties()[at].as_str() {
            "n" => Some(Value::Number(3.0)),
            "s" => Some(Value::text("Hello")),
            "a b" => Some(Value::Null),
            _ => None,
        };
        expression.evaluate(&property, &mut Memory::for_results(), &Budget::unlimited())
    });
    result.map_or_else(|error| error.to_string(), |value| show(&value))
}

/// Each line is an expression, ` => ` and its value or error.
fn check(table: &str) {
    for (text, expected) in table.trim().lines().map(|line| line.trim().split_once(" => ").unwrap()) {
        assert_eq!(evaluate(text), expected, "{text}");
    }
}

#[test]
fn operators() {
    check(
        r#"1 + 2 * @n - 4 / 8 => 6.5
        10 - 3 - 2 => 5
        2 ^ 3 ^ 2 % 10 => 2
        -7.5 % 2 => -1.5
        1 / 0 == inf => 1
        "2" + '1e1' + "" => 12
        !@n == 4 && 1 => 1
        !!@n => 3
        1 || @gone && @gone => 1
        exists(@gone) && @gone > 1 => 0
        "10" < "9" && "10" > 9 => 1
        @s != 1 => 1
        @a\ b == NULL && NULL < -inf => 1
        case("0", 'it\'s \n', @gone) => it's \n
        @s < 1 => Error converting string 'Hello' to number
        @s + 1 => Could not convert value to a number
        @gone => Could not find the value for a parameter name, consider using EXISTS if applicable for gone"#,
    );
}

#[test]
fn functions() {
    check(
        r#"FLOOR(log2(10)) + ceil(0.1) + abs(-1) + sqrt(4) + log(exp(1)) => 8
        sqrt(@s) => nan
        format("%s%% %s %s %s", 1.5, upper(@s), lower(@s), upper(1)) => 1.5% HELLO hello (null)
        format("%s") => Not enough arguments for format
        format("%d", 1) => Unknown format specifier passed
        substr(@s, -4, -1) => ello
        substr(@s, -4, -2) => el
        substr(@s, -5, inf) => Hello
        strlen(substr(@s, -6, 2)) + strlen(substr(@s, -inf, -inf)) => 0
        contains("aabaabaab", "aabaab") * 10 + contains(@s, "") => 26
        startswith(@s, "He") + strlen("é") => 3
        strlen(1) => Invalid type (1) for argument 0 in function 'strlen'. VALIDATE_ARG__STRING(v, 0) was false.
        split(" a,, b ;c", ",;") => [a,b,c]
        to_number(to_str(0.25)) => 0.25
        to_number(@s) => to_number: cannot convert string 'Hello'
        timefmt(1709210096) => 2024-02-29T12:34:56Z
        timefmt(0, "%Q") => timefmt: the format '%Q' is not supported
        timefmt(month(1709210096) + minute(119) + hour(7199) + day(86400), "%d %R") => 02 01:01
        format("%s %s %s", year(1709210096), monthofyear(1709210096), dayofmonth(1709210096)) => 2024 1 29
        dayofweek(0) + dayofyear(86400) => 5
        year(-1) => nil
        parsetime("2024-02-29T12:34:56Z", "%FT%TZ") => 1709210096
        parsetime("1970-02", "%Y-%m") / 86400 => 30
        parsetime("x", "%Y") => nil
        geodistance("0,0", "1, 0") => 111226.3
        geodistance(0, 0, "1,0") + geodistance("0,0", 1, 0) - geodistance(0, 0, 1, 0) => 111226.3
        geodistance("0,0", "x") => nan"#,
    );
}

#[test]
fn invalid_expressions_are_refused() {
    check(
        "@n -1 => Syntax error at offset 3 near '-1'
        1 < 2 < 3 => Syntax error at offset 6 near '<'
        .5 => Syntax error at offset 0 near '.'
        (1 => Syntax error at offset 1 near '1'
        'a => Syntax error at offset 0 near '''
        info => Unknown symbol 'info'
        f(1) => Unknown function name 'f'
        abs() => Function 'abs' expects 1 arguments, but got 0
        matched_terms() => The function 'matched_terms' is not supported",
    );
}

#[test]
fn expressions_are_bounded() {
    for prefix in ["(", "!", "abs(", "2^"] {
        assert_eq!(evaluate(&prefix.repeat(10_000)), "The expression is nested more than 64 levels deep");
    }
    assert_eq!(evaluate(&["1"; 10_000].join(" + ")), "10000");
    assert_eq!(evaluate(&" ".repeat(70_000)), "The expression is longer than 65536 bytes");
    assert_eq!(evaluate(&format!("split('{}')", "a,".repeat(1025))), "split: the string has more than 1024 pieces");
    let error = |text: String| {
        let values = [Some(Value::text(vec![b'a'; 1 << 20]))];
        Expression::parse(text.as_bytes()).unwrap().is_true(&values).unwrap_err().to_string()
    };
    assert!(error(format!("format(''{})", ",@a".repeat(65))).ends_with("exceed the limit of 64 MiB"));
    assert_eq!(error(["@a"; 1000].join("&&")), "The expression takes too long to evaluate");
}

#[test]
fn random_expressions_do_not_panic() {
    let words =
        "( ) ) , , ! - ^ < && @n @s @ ' \\ é 1e -inf 1e18 '%' '%s' NULL substr( split( timefmt( parsetime( month(";
    let (words, mut random): (Vec<_>, _) = (words.split(' ').collect(), Random::new(1));
    for _ in 0..20_000 {
        evaluate(&(0..random.below(8)).map(|_| words[random.below(words.len())]).collect::<String>());
    }
}
