//! Translates assignments.
//!
//! An assignment with one target mostly stays as it is. Lua evaluates all tables, keys and values first, and then
//! stores from right to left. Luau stores earlier and from left to right, so the output has temporary variables:
//!
//! ```text
//! t[i], u.x = a, b
//! do local _L_t0, _L_k0, _L_t1, _L_v0, _L_v1 = t, i, u, a, b  _L_t1.x = _L_v1; _L_t0[_L_k0] = _L_v0; end
//! ```

use super::expressions::{Key, Kind, Last, Suffixed};
use super::parser::{DEPTH_MAX, Parsed, Parser};
use super::scopes::LOCALS_MAX;
use super::{Dialect, Origin};

/// An assignment target, and the output position of the `,` or `=` after it.
struct Target<'a> {
    place: Suffixed<'a>,
    separator: usize,
}

impl<'a> Parser<'a> {
    pub(super) fn call_or_assignment(&mut self) -> Parsed {
        let mut place = self.suffixed()?;
        if place.last == Last::Call {
            return Ok(());
        }
        let mut targets = Vec::new();
        loop {
            if matches!(place.last, Last::Call | Last::Parentheses) {
                return Err(self.error("syntax error"));
            }
            targets.push(Target { place, separator: self.mark() });
            if !self.accept(",")? {
                break;
            }
            place = self.suffixed()?;
            if targets.len() > DEPTH_MAX - self.depth {
                return Err(self.limit_error(DEPTH_MAX - self.depth, "variables in assignment"));
            }
        }
        self.expect("=")?;
        let values = self.expressions()?;
        let checks = self.library_state_checks(&targets, &values);
        let has_free_locals = self.scopes.locals_count() + 3 * targets.len() <= LOCALS_MAX;
        let key_check = self.key_check_in_place(&targets[0].place);
        let has_unchecked_key = key_check.is_none() && self.needs_key_check(&targets[0].place);
        if has_free_locals && (has_unchecked_key || self.needs_temporaries(&targets, &values)) {
            self.assign_through_temporaries(&targets, &values);
        } else if let Some(check) = key_check {
            self.out.insert(targets[0].place.start, check);
        }
        if !checks.is_empty() {
            self.out.push(format!(";{checks}"));
        }
        Ok(())
    }

    /// Generates the calls that tell `bridge/` that a function assigns to top-level variables of its library. Each
    /// function call starts with the values that those variables had after loading. So the bridge refuses `count =
    /// count + 1`, unless the same call has already set `count`.
    fn library_state_checks(&self, targets: &[Target<'a>], values: &[Kind]) -> String {
        let mut checks = String::new();
        for Target { place, separator } in targets {
            let is_state = |root: &&[u8]| self.origin == Origin::Library && self.scopes.is_top_level_upvalue(root);
            let Some(root) = place.root.filter(is_state) else { continue };
            let is_update = place.is_path && matches!(values, [Kind::Arithmetic | Kind::Concatenation]) && {
                let path = self.out.text(place.start - 1..place.end);
                let value = self.out.text(*separator..self.out.position());
                path.len() <= 256 && value.windows(path.len()).any(|window| window == path)
            };
            let check = if is_update { "update" } else { "reset" };
            checks.push_str(&format!("_L_{check}('{}') ", String::from_utf8_lossy(root)));
        }
        checks
    }

    /// Whether the key of a target may be a table, a function or a coroutine, and the dialect tracks such keys.
    fn needs_key_check(&self, place: &Suffixed<'a>) -> bool {
        self.dialect == Dialect::V2 && matches!(place.last, Last::Index { key: Key::Variable | Key::Other, .. })
    }

    /// The [`object_key_check`] of a target that needs one, if its key can be evaluated twice.
    fn key_check_in_place(&self, place: &Suffixed<'a>) -> Option<String> {
        let Last::Index { open, close, key } = place.last else { return None };
        if !self.needs_key_check(place) || !place.is_path || key == Key::Other && self.metamethods.index {
            return None;
        }
        let text = |range| str::from_utf8(self.out.text(range)).ok().filter(|text| !text.contains('\n'));
        Some(object_key_check(text(place.start..open)?, text(open + 1..close)?))
    }

    fn needs_temporaries(&self, targets: &[Target<'a>], values: &[Kind]) -> bool {
        let place = &targets[0].place;
        targets.len() > 1 || makes_hole(place, values.first()) || self.may_set_mode(place)
    }

    /// Whether this assignment could make a table weak. A weak table would reveal when the garbage collector runs.
    fn may_set_mode(&self, place: &Suffixed<'a>) -> bool {
        self.metamethods.mode && matches!(place.last, Last::Index { .. } | Last::Field { name: b"__mode", .. })
    }

    fn assign_through_temporaries(&mut self, targets: &[Target<'a>], values: &[Kind]) {
        let (mut names, mut stores) = (Vec::new(), Vec::new());
        for (index, Target { place, separator }) in targets.iter().enumerate() {
            let (table, mut key) = (format!("_L_t{index}"), format!("_L_k{index}"));
            self.out.make_comma(*separator);
            let mut store = match place.last {
                Last::Index { open, close, .. } => {
                    self.out.make_comma(open);
                    self.out.erase(close..place.end);
                    names.extend([table.clone(), key.clone()]);
                    format!("{table}[{key}]=_L_v{index};")
                }
                Last::Field { name, start } => {
                    let name = String::from_utf8_lossy(name);
                    self.out.erase(start..place.end);
                    names.push(table.clone());
                    key = format!("'{name}'");
                    format!("{table}.{name}=_L_v{index};")
                }
                _ => {
                    let name = String::from_utf8_lossy(self.out.text(place.start..place.end)).into_owned();
                    self.out.erase(place.start..separator + 1);
                    format!("{name}=_L_v{index};")
                }
            };
            if makes_hole(place, values.get(index)) {
                self.tracks_holes = true;
                store = format!("if _L_type({key})=='number' then _L_hole({table},{key}) end {store}");
            }
            if self.needs_key_check(place) {
                store.insert_str(0, &object_key_check(&table, &key));
            }
            if self.may_set_mode(place) {
                store = format!("if {key}~='__mode' or not _L_metatables[{table}] then {store} end ");
            }
            stores.push(store);
        }
        names.extend((0..targets.len()).map(|index| format!("_L_v{index}")));
        stores.reverse();
        let (before, after) = (format!("do local {}=", names.join(",")), format!(";{}end", stores.concat()));
        self.out.wrap(targets[0].place.start, before, &after);
    }
}

/// Generates the statement that tells `bridge/` about a table whose order an address changes.
fn object_key_check(table: &str, key: &str) -> String {
    format!("if _L_objects[_L_type({key})]then _L_mix({table})end ")
}

/// Whether the assignment is `t[k] = nil`, which may make a hole in a list.
fn makes_hole(place: &Suffixed<'_>, value: Option<&Kind>) -> bool {
    matches!(place.last, Last::Index { .. }) && value == Some(&Kind::Nil)
}
