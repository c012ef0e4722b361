//! Tests the limits of a translation. `tests/scripts/generated.rs` compares the results of translated programs with
//! Valkey.

use super::{Dialect, Origin, translate};

#[test]
fn nesting_has_the_limit_of_lua() {
    for (open, close) in
        [("(", ")"), ("{", "}"), ("- ", ""), ("a .. ", ""), ("2 ^ ", ""), ("function() return ", " end")]
    {
        let nested = |depth| format!("return {}1{}", open.repeat(depth), close.repeat(depth));
        assert!(translate(nested(90).as_bytes(), Origin::Script, Dialect::V2).is_ok(), "{open}");
        let error = translate(nested(100_000).as_bytes(), Origin::Script, Dialect::V2).err().unwrap();
        assert_eq!(error.message, "chunk has too many syntax levels", "{open}");
    }
}

#[test]
fn the_output_keeps_the_lines_and_grows_with_the_source() {
    for statement in
        ["a=#b..c", "a[b]=nil", "a,b.c={d,e()}", "for i=a,b do end", "a=[==[]=]\n]==]", "a='\\\r'--[[\r\n]]"]
    {
        let source = format!("{statement}\n").repeat(20_000) + "return";
        let code = translate(source.as_bytes(), Origin::Script, Dialect::V2).unwrap().code;
        assert!(code.len() < 25 * source.len(), "{statement}: {} bytes", code.len());
        let lines = source.replace("\r\n", "\n").split(['\r', '\n']).count();
        assert_eq!(code.split(|&byte| byte == b'\n').count(), lines, "{statement}");
    }
}
