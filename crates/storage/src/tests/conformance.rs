//! Checks the store against what `raft` relies on.

use raft::conformance::{StoreFactory, check_log_store};

use super::*;

/// Creates each store in a new directory; the newest directory can be opened again.
struct Factory {
    withhold: Option<Duration>,
    dirs: Vec<TestDir>,
}

impl Factory {
    fn open(&self) -> Store {
        let options = self.dirs.last().unwrap().options();
        let store = open(&Options { withhold: self.withhold, ..options }).unwrap().store;
        store.allow_newest_format();
        store
    }
}

impl StoreFactory for Factory {
    type Store = Store;

    fn fresh(&mut self) -> Store {
        self.dirs.push(TestDir::new());
        self.open()
    }

    fn reopen(&mut self, store: Store) -> Store {
        store.close();
        drop(store);
        self.open()
    }
}

#[test]
fn the_store_conforms() {
    block_on(check_log_store(&mut Factory { withhold: None, dirs: Vec::new() }));
}

#[test]
fn the_store_that_withholds_conforms() {
    block_on(check_log_store(&mut Factory { withhold: Some(Duration::from_millis(2)), dirs: Vec::new() }));
}
