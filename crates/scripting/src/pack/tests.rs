//! Scripts, and how Valkey 9.1 replies to them.

pub(crate) mod golden;

use golden::check;

#[test]
fn packs_integers() {
    check(&[
        (
            r#"struct.pack("bBhHiIlLT", 1, 2, 3, 4, 5, 6, 7, 8, 9)"#,
            r#""\x01\x02\x03\x00\x04\x00\x05\x00\x00\x00\x06\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x00""#,
        ),
        (
            r#"struct.pack(">bBhHiIlLT", 1, 2, 3, 4, 5, 6, 7, 8, 9)"#,
            r#""\x01\x02\x00\x03\x00\x04\x00\x00\x00\x05\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\x09""#,
        ),
        (r#"struct.pack("bhil", -1, -2, -3, -4)"#, r#""\xff\xfe\xff\xfd\xff\xff\xff\xfc\xff\xff\xff\xff\xff\xff\xff""#),
        (
            r#"struct.pack(">bhil", -1, -2, -3, -4)"#,
            r#""\xff\xff\xfe\xff\xff\xff\xfd\xff\xff\xff\xff\xff\xff\xff\xfc""#,
        ),
        (r#"struct.pack("b", 300)"#, r#"",""#),
        (r#"struct.pack("H", -1)"#, r#""\xff\xff""#),
        (r#"struct.pack("b", 1.9)"#, r#""\x01""#),
        (r#"struct.pack("b", -1.9)"#, r#""\xff""#),
        (r#"struct.pack("i3", 0x010203)"#, r#""\x03\x02\x01""#),
        (r#"struct.pack(">I3", 0x010203)"#, r#""\x01\x02\x03""#),
        (r#"struct.pack("i16", -2)"#, r#""\xfe\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00""#),
        (r#"struct.pack(">i16", 2)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02""#),
        (r#"struct.pack("i0", 5)"#, r#""""#),
        (r#"struct.pack("L", 2^63)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x80""#),
        (r#"struct.pack("L", 2^64)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x00""#),
        (r#"struct.pack("L", 2^70)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x00""#),
        (r#"struct.pack("L", -2^63)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x80""#),
        (r#"struct.pack("L", -2^70)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x80""#),
        (r#"struct.pack("L", 0/0)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x80""#),
        (r#"struct.pack("L", math.huge)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x00""#),
        (r#"struct.pack("l", -math.huge)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x80""#),
        (r#"struct.pack("i", "12")"#, r#""\x0c\x00\x00\x00""#),
        (r#"struct.pack("i", "0x10")"#, r#""\x10\x00\x00\x00""#),
    ]);
}

#[test]
fn packs_floats() {
    check(&[
        (r#"struct.pack("f", 1.5)"#, r#""\x00\x00\xc0?""#),
        (r#"struct.pack(">f", 1.5)"#, r#""?\xc0\x00\x00""#),
        (r#"struct.pack("d", 0.1)"#, r#""\x9a\x99\x99\x99\x99\x99\xb9?""#),
        (r#"struct.pack(">d", 0.1)"#, r#""?\xb9\x99\x99\x99\x99\x99\x9a""#),
        (r#"struct.pack("f", 1e300)"#, r#""\x00\x00\x80\x7f""#),
        (r#"struct.pack("f", 0.1)"#, r#""\xcd\xcc\xcc=""#),
        (r#"struct.pack("d", -0.0)"#, r#""\x00\x00\x00\x00\x00\x00\x00\x80""#),
        (r#"struct.pack(">f>d", 0/0, 0/0)"#, r#""\xff\xc0\x00\x00\xff\xf8\x00\x00\x00\x00\x00\x00""#),
        (r#"struct.pack(">d", math.huge)"#, r#""\x7f\xf0\x00\x00\x00\x00\x00\x00""#),
    ]);
}

#[test]
fn packs_strings() {
    check(&[
        (r#"struct.pack("s", "hello")"#, r#""hello\x00""#),
        (r#"struct.pack("s", "")"#, r#""\x00""#),
        (r#"struct.pack("ss", "a", "b\0c")"#, r#""a\x00b\x00c\x00""#),
        (r#"struct.pack("c3", "hello")"#, r#""hel""#),
        (r#"struct.pack("c", "hello")"#, r#""h""#),
        (r#"struct.pack("c0", "hello")"#, r#""hello""#),
        (r#"struct.pack("c0", "")"#, r#""""#),
        (r#"struct.pack("Bc0", 5, "hello")"#, r#""\x05hello""#),
        (r#"struct.pack("c6", "hello")"#, "error: bad argument #3 to 'pack' (string too short)"),
        (r#"struct.pack("ic6", 1, "hello")"#, "error: bad argument #4 to 'pack' (string too short)"),
        (r#"struct.pack("s", 1.5)"#, r#""1.5\x00""#),
        (r#"struct.pack("s", 1e15)"#, r#""1e+15\x00""#),
        (r#"struct.pack("s", 123456789012345)"#, r#""1.2345678901234e+14\x00""#),
        (r#"struct.pack("s", 0.1 + 0.2)"#, r#""0.3\x00""#),
        (r#"struct.pack("s", -0.0)"#, r#""-0\x00""#),
        (r#"struct.pack("s", 1e100)"#, r#""1e+100\x00""#),
        (r#"struct.pack("s", 1.5e-7)"#, r#""1.5e-07\x00""#),
        (r#"struct.pack("ss", math.huge, 0/0)"#, r#""inf\x00-nan\x00""#),
        (r#"struct.pack("s", 100000000000005)"#, r#""1e+14\x00""#),
        (r#"struct.pack("s", 100000000000015)"#, r#""1.0000000000002e+14\x00""#),
    ]);
}

#[test]
fn aligns() {
    check(&[
        (r#"struct.pack("bi", 1, 2)"#, r#""\x01\x02\x00\x00\x00""#),
        (r#"struct.pack("!bi", 1, 2)"#, r#""\x01\x00\x00\x00\x02\x00\x00\x00""#),
        (r#"struct.pack("!4bd", 1, 2)"#, r#""\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00@""#),
        (r#"struct.pack("!8bd", 1, 2)"#, r#""\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00@""#),
        (r#"struct.pack("!2bibh", 1, 2, 3, 4)"#, r#""\x01\x00\x02\x00\x00\x00\x03\x00\x04\x00""#),
        (r#"struct.pack("!bi3", 1, 2)"#, r#""\x01\x00\x00\x02\x00\x00""#),
        (r#"struct.pack("!bsi", 1, "ab", 2)"#, r#""\x01ab\x00\x02\x00\x00\x00""#),
        (r#"struct.pack("bxxh", 1, 2)"#, r#""\x01\x00\x00\x02\x00""#),
        (r#"struct.pack("b h ", 1, 2)"#, r#""\x01\x02\x00""#),
        (r#"struct.pack("!bc2i", 1, "ab", 2)"#, r#""\x01ab\x00\x02\x00\x00\x00""#),
        (
            r#"struct.pack("!16bi16", 1, 2)"#,
            r#""\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00""#,
        ),
        (r#"struct.pack("!1073741824bi", 1, 2)"#, r#""\x01\x00\x00\x00\x02\x00\x00\x00""#),
    ]);
}

#[test]
fn ends_the_format_at_a_zero_byte() {
    check(&[(r#"struct.pack("b\0b", 1)"#, r#""\x01""#), (r#"struct.pack("")"#, r#""""#)]);
}

#[test]
fn unpacks_integers() {
    check(&[
        (
            r#"{struct.unpack("bBhHiI", "\255\255\255\255\255\255\255\255\255\255\255\255\255\255")}"#,
            "[-1, 255, -1, 65535, -1, 4294967295, 15]",
        ),
        (
            r#"string.format("%.17g %.17g", struct.unpack("lL", string.rep("\255", 16)))"#,
            r#""-1 1.8446744073709552e+19""#,
        ),
        (r#"string.format("%.17g", struct.unpack("T", "\0\0\0\0\0\0\0\128"))"#, r#""9.2233720368547758e+18""#),
        (r#"{struct.unpack(">hi3", "\1\2\3\4\5")}"#, "[258, 197637, 6]"),
        (r#"{struct.unpack("<hi3", "\1\2\3\4\5")}"#, "[513, 328707, 6]"),
        (r#"{struct.unpack("i3", "\255\255\255")}"#, "[-1, 4]"),
        (r#"{struct.unpack("I3", "\255\255\255")}"#, "[16777215, 4]"),
        (r#"{struct.unpack("i0", "")}"#, "[0, 1]"),
        // Integers of 9 and more bytes lose bits in Redis, too.
        (r#"{struct.unpack("i9", struct.pack("i9", 200))}"#, "[-56, 10]"),
        (r#"{struct.unpack("i9", struct.pack("i9", 100))}"#, "[100, 10]"),
        (r#"{struct.unpack("i16", struct.pack("i16", -2))}"#, "[-2, 17]"),
        (r#"{struct.unpack(">i16", struct.pack(">i16", 2))}"#, "[2, 17]"),
        (r#"{struct.unpack(">I32", struct.pack(">I32", 77))}"#, "[77, 33]"),
    ]);
}

#[test]
fn unpacks_floats() {
    check(&[
        (r#"{tostring(struct.unpack("f", struct.pack("f", 0.5)))}"#, r#"["0.5"]"#),
        (r#"string.format("%.17g", struct.unpack("f", struct.pack("f", 0.1)))"#, r#""0.10000000149011612""#),
        (r#"string.format("%.17g", struct.unpack(">d", struct.pack(">d", 0.1)))"#, r#""0.10000000000000001""#),
        (r#"string.format("%.17g", struct.unpack("d", struct.pack("d", -math.huge)))"#, r#""-inf""#),
    ]);
}

#[test]
fn unpacks_strings() {
    check(&[
        (r#"{struct.unpack("s", "hello\0world")}"#, r#"["hello", 7]"#),
        (r#"{struct.unpack("ss", "a\0b\0")}"#, r#"["a", "b", 5]"#),
        (r#"{struct.unpack("s", "hello")}"#, "error: unfinished string in data"),
        (r#"{struct.unpack("c3", "hello")}"#, r#"["hel", 4]"#),
        (r#"{struct.unpack("c", "hello")}"#, r#"["h", 2]"#),
        (r#"{struct.unpack("Bc0", "\3hello")}"#, r#"["hel", 5]"#),
        (r#"{struct.unpack("Bc0B", "\3hello")}"#, r#"["hel", 108, 6]"#),
        (r#"{struct.unpack("Bc0", "\0hello")}"#, r#"["", 2]"#),
        (r#"{struct.unpack("c1c0", "3hello")}"#, r#"["hel", 5]"#),
        (r#"{struct.unpack("bc0", "\255hello")}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"{struct.unpack("c0", "hello")}"#, "error: format 'c0' needs a previous size"),
        (r#"{struct.unpack("c1c0", "xhello")}"#, "error: format 'c0' needs a previous size"),
        (r#"{struct.unpack("Bc0", "\9hello")}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
    ]);
}

#[test]
fn unpacks_from_an_offset() {
    check(&[
        (r#"{struct.unpack("b", "abc", 2)}"#, "[98, 3]"),
        (r#"{struct.unpack("b", "abc", 3)}"#, "[99, 4]"),
        (r#"{struct.unpack("b", "abc", 4)}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"{struct.unpack("b", "abc", 0)}"#, "error: bad argument #3 to 'unpack' (offset must be 1 or greater)"),
        (r#"{struct.unpack("b", "abc", -1)}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"{struct.unpack("b", "abc", 2^63)}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"{struct.unpack("", "abc", 100)}"#, "[100]"),
        (r#"{struct.unpack("<", "abc", 100)}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"{struct.unpack("", "abc", 4)}"#, "[4]"),
        (r#"{struct.unpack("b", "abc", nil)}"#, "[97, 2]"),
        (r#"{struct.unpack("b", "abc", 2.9)}"#, "[98, 3]"),
        (r#"{struct.unpack("!bi", "a\0\0\0\1\0\0\0")}"#, "[97, 1, 9]"),
        (r#"{struct.unpack("!i", "a\0\0\0\1\0\0\0", 2)}"#, "[1, 9]"),
        (r#"{struct.unpack("xxb", "abc")}"#, "[99, 4]"),
        (r#"{struct.unpack("x", "")}"#, "error: bad argument #2 to 'unpack' (data string too short)"),
    ]);
}

#[test]
fn returns_as_many_values_as_fit_on_the_stack() {
    check(&[
        (r##"select("#", struct.unpack(string.rep("b", 7997), string.rep("a", 7997)))"##, "7998"),
        (r#"struct.unpack(string.rep("b", 7998), string.rep("a", 7998))"#, "error: stack overflow (too many results)"),
    ]);
}

#[test]
fn knows_the_size_of_a_format() {
    check(&[
        (
            r#"{struct.size("b"), struct.size("bBhHiIlLT"), struct.size("fd"), struct.size("i7"), struct.size("c10"), struct.size("x")}"#,
            "[1, 38, 12, 7, 10, 1]",
        ),
        (
            r#"{struct.size("!bi"), struct.size("!4bd"), struct.size("!bd"), struct.size(""), struct.size("! < >")}"#,
            "[8, 12, 16, 0, 0]",
        ),
        (r#"struct.size("s")"#, "error: bad argument #1 to 'size' (option 's' has no fixed size)"),
        (r#"struct.size("c0")"#, "error: bad argument #1 to 'size' (option 'c0' has no fixed size)"),
        (r#"struct.size("q")"#, "0"),
        (r#"struct.size("c2147483647c2147483647")"#, "4294967294"),
    ]);
}

#[test]
fn refuses_what_is_wrong() {
    check(&[
        (r#"struct.pack("q", 1)"#, "error: bad argument #1 to 'pack' (invalid format option 'q')"),
        (r#"struct.pack("bq", 1)"#, "error: bad argument #1 to 'pack' (invalid format option 'q')"),
        (r#"struct.pack("%", 1)"#, "error: bad argument #1 to 'pack' (invalid format option '%')"),
        (r#"struct.unpack("q", "abc")"#, "error: bad argument #1 to 'unpack' (invalid format option 'q')"),
        (r#"struct.size("%")"#, "error: bad argument #1 to 'size' (invalid format option '%')"),
        (r#"struct.pack("i33", 1)"#, "error: integral size 33 is larger than limit of 32"),
        (r#"struct.pack("i99999999999", 1)"#, "error: integral size overflow"),
        (r#"struct.pack("c2147483648", "a")"#, "error: integral size overflow"),
        (r#"struct.pack("c2147483647", "a")"#, "error: bad argument #3 to 'pack' (string too short)"),
        (r#"struct.pack("!3b", 1)"#, "error: alignment 3 is not a power of 2"),
        (r#"struct.pack("!0b", 1)"#, "error: alignment 0 is not a power of 2"),
        ("struct.pack()", "error: bad argument #1 to 'pack' (string expected, got no value)"),
        ("struct.pack(nil)", "error: bad argument #1 to 'pack' (string expected, got nil)"),
        ("struct.pack({})", "error: bad argument #1 to 'pack' (string expected, got table)"),
        (r#"struct.pack("b", "x")"#, "error: bad argument #2 to 'pack' (number expected, got string)"),
        (r#"struct.pack("b", {})"#, "error: bad argument #2 to 'pack' (number expected, got table)"),
        (r#"struct.pack("d", nil)"#, "error: bad argument #2 to 'pack' (number expected, got nil)"),
        (r#"struct.pack("s", {})"#, "error: bad argument #2 to 'pack' (string expected, got table)"),
        (r#"struct.pack("s", true)"#, "error: bad argument #2 to 'pack' (string expected, got boolean)"),
        (r#"struct.unpack("b")"#, "error: bad argument #2 to 'unpack' (string expected, got no value)"),
        (r#"struct.unpack("b", "")"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"struct.unpack("d", "1234567")"#, "error: bad argument #2 to 'unpack' (data string too short)"),
        (r#"struct.unpack("b", "abc", "x")"#, "error: bad argument #3 to 'unpack' (number expected, got string)"),
        ("struct.size()", "error: bad argument #1 to 'size' (string expected, got no value)"),
        ("struct.pack(5)", "error: bad argument #1 to 'pack' (invalid format option '5')"),
    ]);
}
