//! The list of steps of one command.
//!
//! As in Redis, there is at most one step that sorts and limits between two GROUPBYs. It stands where the first SORTBY
//! or LIMIT was written, and later ones change it. So `LIMIT 0 5 SORTBY 1 @a` sorts first.

use module_api::{Args, Budget, Error, Outcome};

use crate::arguments::check_properties;
use crate::limits::STEPS_MAX;
use crate::step::{Arrange, Step};
use crate::{Documents, Rows, merge, shard};

/// The steps of FT.AGGREGATE, in their order.
#[derive(Default)]
pub struct Pipeline {
    steps: Vec<Step>,
    /// How often the steps name or define a property.
    properties: usize,
}

impl Pipeline {
    /// Consumes one of LOAD, GROUPBY with its REDUCEs, APPLY, FILTER, SORTBY with its MAX, and LIMIT. Returns `false`
    /// if the next word is none of them.
    pub fn parse_step(&mut self, args: &mut Args<'_>) -> Outcome<bool> {
        if args.keyword("LOAD") {
            if self.steps.iter().any(|step| matches!(step, Step::Group { .. })) {
                return Err("LOAD cannot be applied after projectors or reducers".into());
            }
            self.push(Step::parse_load(args)?);
        } else if args.keyword("GROUPBY") {
            self.push(Step::parse_group(args)?);
        } else if args.keyword("APPLY") {
            self.push(Step::parse_apply(args)?);
        } else if args.keyword("FILTER") {
            self.push(Step::parse_filter(args)?);
        } else if args.keyword("SORTBY") {
            self.arrange().parse_sort(args)?;
        } else if args.keyword("LIMIT") {
            self.arrange().parse_limit(args)?;
        } else {
            return Ok(false);
        }
        if self.steps.len() > STEPS_MAX {
            return Err(Error::new(format!("The pipeline has more than {STEPS_MAX} steps")));
        }
        check_properties(self.properties).map(|()| true)
    }

    /// The names and paths that LOAD lists, without `@`, and whether there is a `LOAD *`.
    pub fn loads(&self) -> (Vec<&str>, bool) {
        let loads = self.steps.iter().filter(|step| matches!(step, Step::Load(_)));
        let paths = loads.flat_map(Step::inputs).map(String::as_str).collect();
        (paths, self.steps.iter().any(|step| matches!(step, Step::LoadAll)))
    }

    /// Whether there is a LIMIT, or a SORTBY with MAX.
    pub fn has_limit(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Arrange(Arrange { count: Some(_), .. })))
    }

    /// Whether any step reads or loads this property, which is named without `@`.
    pub fn uses(&self, property: &str) -> bool {
        self.steps.iter().flat_map(Step::inputs).any(|name| name == property)
    }

    /// Does what `LIMIT offset count` after the last step does.
    pub fn push_limit(&mut self, offset: usize, count: usize) {
        let arrange = self.arrange();
        (arrange.offset, arrange.count) = (offset, Some(count));
    }

    /// Runs the steps that one shard can run, and returns its part for [`Pipeline::merge`]. An unknown property in any
    /// step is an error, even if there are no documents.
    pub fn run_on_shard(&self, documents: &mut dyn Documents, budget: &Budget<'_>) -> Outcome<Vec<u8>> {
        shard::run(&self.steps, documents, budget)
    }

    /// Merges the parts that the shards made with the same steps, and runs the remaining steps.
    pub fn merge(&self, parts: &[&[u8]], budget: &Budget<'_>) -> Outcome<Rows> {
        merge::run(&self.steps, parts, budget)
    }

    fn push(&mut self, step: Step) {
        self.properties += step.inputs().len();
        if let Step::Group { reducers, .. } = &step {
            self.properties += reducers.len();
        }
        self.steps.push(step);
    }

    /// The step that sorts and limits after the last GROUPBY. Appends it if there is none.
    fn arrange(&mut self) -> &mut Arrange {
        let last = self.steps.iter().rposition(|step| matches!(step, Step::Arrange(_) | Step::Group { .. }));
        let at = last.filter(|at| matches!(self.steps[*at], Step::Arrange(_))).unwrap_or_else(|| {
            self.steps.push(Step::Arrange(Arrange::default()));
            self.steps.len() - 1
        });
        let Step::Arrange(arrange) = &mut self.steps[at] else { unreachable!("the step was just found or added") };
        arrange
    }
}
