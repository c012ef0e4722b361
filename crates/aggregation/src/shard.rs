//! Runs a plan up to its barrier on the documents of one shard, and encodes the part.
//!
//! ```text
//! rows     schema as bytes | count of the rows that passed the filters | count, then each record
//! groups   schema as bytes | the groups
//! ```

use module_api::{Budget, Outcome};

use crate::Documents;
use crate::arrange::{Order, TopRows};
use crate::group::{Grouping, Groups};
use crate::limits::{Memory, check_part, spend_bytes};
use crate::plan::{Barrier, Plan};
use crate::record::{Record, RowOperation};
use crate::schema::Schema;
use crate::step::Step;
use crate::wire::{put_bytes, put_count};

/// The steps of a [`Budget`] that a row takes apart from its values.
const ROW_STEPS: usize = 4;

pub(crate) fn run(steps: &[Step], documents: &mut dyn Documents, budget: &Budget<'_>) -> Outcome<Vec<u8>> {
    let mut schema = Schema::of(documents);
    let plan = Plan::new(steps, &mut schema)?;
    let mut part = Vec::new();
    put_bytes(&mut part, &schema.encode());
    let scan = Scan { plan: &plan, documents, budget };
    match &plan.barrier {
        Barrier::Arrange(order) => scan.write_rows(order, &mut part)?,
        Barrier::Group(grouping) => scan.write_groups(grouping, &mut part)?,
    }
    Ok(part)
}

struct Scan<'a> {
    plan: &'a Plan<'a>,
    documents: &'a dyn Documents,
    budget: &'a Budget<'a>,
}

impl Scan<'_> {
    fn write_rows(&self, order: &Order, part: &mut Vec<u8>) -> Outcome {
        // Without sorting and filtering, the rows after the limit affect neither the result nor the total.
        let has_filter = self.plan.early.iter().any(|(_, operation)| matches!(operation, RowOperation::Filter(_)));
        let mut total = self.documents.len();
        let scanned = if order.keys.is_empty() && !has_filter { total.min(order.end) } else { total };
        let mut top = TopRows::new(order);
        for row in 0..scanned {
            match self.record(row, true)? {
                Some(record) => top.add(record, self.budget)?,
                None => total -= 1,
            }
        }
        let records = top.finish(self.budget)?;
        put_count(part, total);
        put_count(part, records.len());
        for mut record in records {
            record.load(&self.plan.late_loads, self.documents, &mut Memory::for_step(), self.budget)?;
            if self.plan.has_all_fields {
                let fields = self.documents.all_fields(record.row);
                record.fields = fields.into_iter().map(|(name, value)| (name.into(), value)).collect();
            }
            spend_bytes(self.budget, record.size_bytes())?;
            record.encode(part);
            check_part(part, self.budget)?;
        }
        Ok(())
    }

    fn write_groups(&self, grouping: &Grouping, part: &mut Vec<u8>) -> Outcome {
        let (mut groups, needs_rank) = (Groups::new(grouping), grouping.needs_rank());
        for row in 0..self.documents.len() {
            if let Some(record) = self.record(row, needs_rank)? {
                groups.add(&record, self.budget)?;
            }
        }
        groups.encode(part, self.budget)
    }

    /// Takes a document up to the barrier. `None` if a filter drops it.
    fn record(&self, row: usize, needs_rank: bool) -> Outcome<Option<Record>> {
        self.budget.spend(ROW_STEPS)?;
        let mut record = Record { row, ..Record::default() };
        let (mut loaded, mut results) = (Memory::for_step(), Memory::for_results());
        for (loads, operation) in &self.plan.early {
            record.load(loads, self.documents, &mut loaded, self.budget)?;
            if !record.run(operation, &mut results, self.budget)? {
                return Ok(None);
            }
        }
        record.load(&self.plan.barrier_loads, self.documents, &mut loaded, self.budget)?;
        if needs_rank {
            record.rank = self.documents.rank(row);
        }
        Ok(Some(record))
    }
}
