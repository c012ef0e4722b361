//! The forms of a cuckoo filter in RDB and in the header of CF.SCANDUMP. `buckets` are those of the first table.
//!
//! ```text
//! RDB      tables | buckets | items | deletions | bucket size | max iterations | expansion
//!          for each table:  its buckets | the bytes
//! header   items u64 | buckets u64 | deletions u64 | tables u64 | bucket size u16 | max iterations u16 | expansion u16
//! ```

use keyspace::{Field, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use super::{COUNT_MAX, CuckooFilter, Options};
use crate::dump::{put, take};
use crate::paged::Paged;

pub(crate) static TYPE: ModuleType = ModuleType::new("MBbloomCF", 4, &[4], load);

pub(super) const HEADER_BYTES: usize = 38;

impl ModuleData for CuckooFilter {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        self.tables.iter().map(|table| size_of_val(table) + table.allocated_bytes()).sum()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        self.describe().into_iter().map(Field::Integer).for_each(&mut *write);
        for table in &self.tables {
            write(Field::Integer(self.bucket_count(table) as u64));
            write(Field::Bytes(table.read(0, usize::MAX).into()));
        }
    }
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "a cuckoo filter that is invalid or above 500 MiB", |fields| {
        let mut filter = CuckooFilter::allocate(fields.integers()?)?;
        for table in &mut filter.tables {
            let (_bucket_count, bytes) = (fields.integer()?, fields.bytes()?);
            *table = (bytes.len() == table.len()).then(|| Paged::from_slice(bytes))?;
        }
        Some(filter)
    })
}

impl CuckooFilter {
    pub(super) fn header(&self) -> Vec<u8> {
        let ([tables, buckets, items, deletions, options @ ..], mut header) = (self.describe(), Vec::new());
        [items, buckets, deletions, tables].into_iter().for_each(|number| put::<8>(&mut header, number));
        options.into_iter().for_each(|number| put::<2>(&mut header, number));
        header
    }

    /// A filter with the tables of a header, which are empty.
    pub(super) fn from_header(mut header: &[u8]) -> Option<Self> {
        let [items, buckets, deletions, tables] = [(); 4].map(|()| take::<8>(&mut header));
        let [bucket_size, max_iterations, expansion] = [(); 3].map(|()| take::<2>(&mut header));
        Self::allocate([tables?, buckets?, items?, deletions?, bucket_size?, max_iterations?, expansion?])
    }

    /// The numbers with which the RDB form begins.
    pub(super) fn describe(&self) -> [u64; 7] {
        let Options { bucket_size, max_iterations, expansion } = self.options;
        let (tables, buckets) = (self.tables.len() as u64, self.bucket_count(&self.tables[0]) as u64);
        let (items, deletions) = (self.item_count, self.deleted_count);
        [tables, buckets, items, deletions, bucket_size.into(), max_iterations.into(), expansion.into()]
    }

    /// The inverse of [`Self::describe`], with empty tables.
    fn allocate([tables, buckets, items, deletions, bucket_size, max_iterations, expansion]: [u64; 7]) -> Option<Self> {
        let is_valid = tables > 0
            && bucket_size > 0
            && max_iterations > 0
            && buckets.is_power_of_two()
            && (expansion == 0 || expansion.is_power_of_two())
            && items.max(deletions) <= COUNT_MAX;
        let options = Options {
            bucket_size: bucket_size.try_into().ok()?,
            max_iterations: max_iterations.try_into().ok()?,
            expansion: expansion.try_into().ok()?,
        };
        let mut filter = Self::new(buckets.checked_mul(bucket_size).filter(|_| is_valid)?, options).ok()?;
        (1..tables).try_for_each(|_| filter.grow()).ok()?;
        Some(Self { item_count: items, deleted_count: deletions, ..filter })
    }
}
