use super::*;
use crate::tests::TestDir;

struct Fixture {
    file: Arc<SpillFile>,
    values: Vec<(SpilledValue, Vec<u8>)>,
    state: u64,
    _directory: TestDir,
}

impl Fixture {
    fn new() -> Self {
        let directory = TestDir::new();
        fs::create_dir(directory.data()).unwrap();
        let (file, _) = SpillFile::open(&directory.data());
        Self { file, values: Vec::new(), state: 1, _directory: directory }
    }

    fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.state >> 33).unwrap() % end
    }

    /// Mostly short values, some empty ones, and a few of several blocks.
    fn add(&mut self) {
        let length_max = match self.below(100) {
            0 => 3 * BLOCK_BYTES,
            1..10 => 1,
            _ => 9000,
        };
        let bytes = self.state.to_le_bytes().repeat(self.below(length_max) / 8 + 1)[self.below(9)..].to_vec();
        self.values.push((self.file.write(&bytes).unwrap(), bytes));
        self.file.flush().unwrap();
    }

    fn check(&self) {
        while self.file.compact().unwrap() {}
        assert!(self.values.iter().all(|(value, bytes)| value.read().unwrap() == *bytes));
        let live_bytes: usize = self.values.iter().map(|(_, bytes)| bytes.len()).sum();
        let length = fs::metadata(self.file.path()).unwrap().len();
        assert_eq!(length, self.file.length_bytes());
        assert!(length <= (2 * live_bytes + 8 * BLOCK_BYTES) as u64, "{length} for {live_bytes}");
    }
}

#[test]
fn values_are_read_as_written_and_the_file_stays_below_twice_their_size() {
    let mut spill = Fixture::new();
    for round in 0..9 {
        (0..1500).for_each(|_| spill.add());
        for _ in 0..spill.values.len() * 4 / 5 {
            let at = [spill.below(spill.values.len()), 0, spill.values.len() - 1][round % 3];
            spill.values.remove(at);
        }
        spill.check();
    }
    spill.values.clear();
    spill.check();
    assert_eq!(spill.file.length_bytes(), 0);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the race needs two threads")]
fn a_read_follows_a_value_that_compaction_moves() {
    let mut spill = Fixture::new();
    (0..2000).for_each(|_| spill.add());
    let kept: Vec<_> = spill.values.drain(..).step_by(4).collect();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                assert!(kept.iter().all(|(value, bytes)| value.read().unwrap() == *bytes));
            }
        });
        for _ in 0..10 {
            (0..500).for_each(|_| spill.add());
            spill.values.clear();
            while spill.file.compact().unwrap() {}
        }
        is_over.store(true, Relaxed);
    });
}

#[test]
fn damage_is_an_error_and_never_a_value() {
    let mut spill = Fixture::new();
    (0..2000).for_each(|_| spill.add());
    let file = File::options().write(true).open(spill.file.path()).unwrap();
    (0..spill.file.length_bytes()).step_by(5000).for_each(|at| file.write_all_at(b"damaged", at).unwrap());
    let reads = spill.values.iter().map(|(value, bytes)| value.read().map(|read| assert!(read == *bytes)));
    assert!(reads.filter(Result::is_err).count() > 500);
    let _kept: Vec<_> = spill.values.drain(..).step_by(4).collect();
    assert!((0..1000).any(|_| spill.file.compact().is_err()));
}

#[test]
fn values_stay_readable_while_the_file_cannot_be_written() {
    let spill = Fixture::new();
    fs::create_dir(spill.file.path()).unwrap();
    let values: Vec<_> = std::iter::from_fn(|| spill.file.write(&[7; 5000])).collect();
    assert!(spill.file.flush().is_err() && values.len() * 5000 <= (UNWRITTEN_BLOCKS_MAX + 1) * BLOCK_BYTES);
    assert!(values.iter().all(|value| value.read().unwrap() == [7; 5000]));
    fs::remove_dir(spill.file.path()).unwrap();
    spill.file.flush().unwrap();
    assert!(values.iter().all(|value| value.read().unwrap() == [7; 5000]) && spill.file.write(b"").is_some());
}

#[test]
fn a_start_keeps_the_space_of_the_file_until_it_has_loaded_its_data() {
    let spill = Fixture::new();
    let open = || SpillFile::open(spill.file.path().parent().unwrap());
    let blocks = || fs::metadata(spill.file.path()).unwrap().len() / BLOCK_BYTES as u64;
    let fill = |file: &Arc<SpillFile>, block_count: u8| {
        let bytes = vec![block_count; usize::from(block_count) * BLOCK_BYTES];
        let value = file.write(&bytes).unwrap();
        file.flush().unwrap();
        file.compact().unwrap();
        assert!(value.read().unwrap() == bytes);
        value
    };
    let (first, existed) = open();
    assert!(!existed);
    let _value = fill(&first, 20);
    first.release_unused().unwrap();

    let (second, existed) = open();
    let _value = fill(&second, 2);
    assert_eq!((existed, blocks()), (true, 20));
    second.release_unused().unwrap();
    second.compact().unwrap();
    assert_eq!(blocks(), 3);

    open().0.release_unused().unwrap();
    assert!(!open().1, "a start that has not needed the file deletes it");
}
