//! Turns text into terms: splits it into words, folds their case, drops stop words, and finds stems and sounds.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use frostem::{Algorithm, Stemmer};
use module_api::Outcome;
use rphonetic::{DoubleMetaphone, Encoder as _};

use crate::error::bad_query;

/// A shorter word of a document gets no stem.
const STEMMED_BYTES_MIN: usize = 4;
/// A longer word is no natural word, and some stemmers take quadratic time.
const STEMMED_BYTES_MAX: usize = 128;
/// A shorter word gets no phonetic code.
const PHONETIC_BYTES_MIN: usize = 3;

const STOP_WORD_BYTES_MAX: usize = 5;
const DEFAULT_STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no", "not", "of",
    "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to", "was", "will", "with",
];

const PACKED_STOP_WORDS: [u64; DEFAULT_STOP_WORDS.len()] = {
    let mut packed = [0; DEFAULT_STOP_WORDS.len()];
    let mut at = 0;
    while at < packed.len() {
        packed[at] = pack(DEFAULT_STOP_WORDS[at].as_bytes());
        at += 1;
    }
    packed
};

/// A word of at most seven bytes as a number, which is quicker to compare.
const fn pack(word: &[u8]) -> u64 {
    match word {
        [] => 1,
        [first, rest @ ..] => pack(rest) << 8 | *first as u64,
    }
}

/// How many of the [`LANGUAGES`] version 0.3.0 knows.
const FIRST_LANGUAGE_COUNT: u8 = 17;
const LANGUAGES: [(&str, Algorithm); 29] = [
    ("english", Algorithm::English),
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    // Snowball 3 has another default for Dutch than the version in Redis.
    ("dutch", Algorithm::DutchPorter),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
    ("armenian", Algorithm::Armenian),
    ("basque", Algorithm::Basque),
    ("catalan", Algorithm::Catalan),
    ("greek", Algorithm::Greek),
    ("hindi", Algorithm::Hindi),
    ("indonesian", Algorithm::Indonesian),
    ("irish", Algorithm::Irish),
    ("lithuanian", Algorithm::Lithuanian),
    ("nepali", Algorithm::Nepali),
    ("serbian", Algorithm::Serbian),
    ("yiddish", Algorithm::Yiddish),
    // This row is the last. Chinese words have no stems: the stemmer is for the Latin words among them.
    ("chinese", Algorithm::English),
];

/// The language of a stemmer. The default is English.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Language(u8);

impl Language {
    pub(crate) fn parse(name: &[u8]) -> Outcome<Self> {
        let is_named = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        (0..)
            .zip(LANGUAGES)
            .find(|(_, (known, _))| is_named(known))
            .map(|(at, _)| Self(at))
            .ok_or_else(|| bad_query("No such language"))
    }

    pub(crate) fn chinese() -> Self {
        Self::parse(b"chinese").expect("it has a row")
    }

    pub(crate) fn is_chinese(self) -> bool {
        usize::from(self.0) == LANGUAGES.len() - 1
    }

    pub(crate) fn is_known_to_0_3(self) -> bool {
        self.0 < FIRST_LANGUAGE_COUNT
    }

    pub(crate) fn name(self) -> &'static str {
        LANGUAGES[usize::from(self.0)].0
    }

    /// The stem of a word of a query. It may be the word itself.
    pub(crate) fn stem(self, word: &[u8]) -> Cow<'_, [u8]> {
        let text = str::from_utf8(word).ok().filter(|text| text.len() <= STEMMED_BYTES_MAX);
        match text.map(|text| Stemmer::new(LANGUAGES[usize::from(self.0)].1).stem(text)) {
            Some(Cow::Owned(stem)) if !stem.is_empty() => stem.into_bytes().into(),
            Some(Cow::Borrowed(stem)) if !stem.is_empty() => stem.as_bytes().into(),
            _ => word.into(),
        }
    }

    /// The stem under which a word of a document is indexed besides the word itself.
    pub(crate) fn indexed_stem(self, word: &[u8]) -> Option<Cow<'_, [u8]>> {
        (word.len() >= STEMMED_BYTES_MIN).then(|| self.stem(word)).filter(|stem| **stem != *word)
    }
}

/// How a word sounds: its primary code of Double Metaphone. As in Redis, letters beyond ASCII are silent.
pub(crate) fn phonetic_code(word: &[u8]) -> Option<String> {
    if !(PHONETIC_BYTES_MIN..=STEMMED_BYTES_MAX).contains(&word.len()) {
        return None;
    }
    let letters = word.iter().map(|byte| if byte.is_ascii_alphabetic() { char::from(*byte) } else { '_' });
    Some(DoubleMetaphone::default().encode(&String::from_iter(letters))).filter(|code| !code.is_empty())
}

/// The words that are neither indexed nor searched.
#[derive(Clone, Default)]
pub(crate) enum StopWords {
    #[default]
    English,
    Listed(BTreeSet<Vec<u8>>),
}

impl StopWords {
    pub(crate) const NONE: &'static Self = &Self::Listed(BTreeSet::new());

    pub(crate) fn contains(&self, word: &[u8]) -> bool {
        match self {
            Self::English if word.len() > STOP_WORD_BYTES_MAX => false,
            Self::English => PACKED_STOP_WORDS.contains(&pack(word)),
            Self::Listed(words) => words.contains(word),
        }
    }
}

/// A word of a text.
#[derive(Default)]
pub(crate) struct Token<'a> {
    /// The word in lower case, without its escapes.
    pub(crate) word: Cow<'a, [u8]>,
    pub(crate) range: Range<usize>,
    /// For a Chinese character right after another one: the two. A query searches these pairs, so that none of its words
    /// matches across punctuation or a space.
    pub(crate) pair: Option<Cow<'a, [u8]>>,
}

impl<'a> Token<'a> {
    /// The terms that an index has at the token's position.
    pub(crate) fn terms(self) -> impl Iterator<Item = Cow<'a, [u8]>> {
        std::iter::once(self.word).chain(self.pair)
    }
}

/// The words of a text, without the stop words. In Chinese, a stop word that touches another word stays, because it may
/// be a part of that word.
pub(crate) fn tokens<'a>(
    text: &'a [u8],
    stop_words: &StopWords,
    language: Language,
) -> impl Iterator<Item = Token<'a>> {
    let (mut at, mut run_end, mut word_end) = (0, 0, None);
    let ranges = std::iter::from_fn(move || {
        loop {
            if at == run_end {
                at = (at..text.len()).find(|start| is_word_byte(text[*start]) || word_length(&text[*start..]) > 0)?;
                run_end = at + word_length(&text[at..]);
            }
            let (start, run) = (at, &text[at..run_end]);
            let (length, is_word) = if language.is_chinese() { chinese_piece(run) } else { (run.len(), true) };
            at += length;
            if is_word {
                let is_joined =
                    word_end.replace(at) == Some(start) || at < run_end && chinese_piece(&text[at..run_end]).1;
                return Some((start..at, is_joined));
            }
        }
    });
    let mut last_wide = None::<Range<usize>>;
    ranges.filter_map(move |(range, is_joined)| {
        let raw = &text[range.clone()];
        let is_plain = raw.iter().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
        let mut token = Token { word: if is_plain { raw.into() } else { lowercase(unescape(raw)) }, range, pair: None };
        if !is_joined && stop_words.contains(&token.word) {
            return None;
        }
        if language.is_chinese() && text[token.range.start] >= FIRST_WIDE_BYTE {
            let before = last_wide.replace(token.range.clone()).filter(|before| before.end == token.range.start);
            token.pair = before.map(|before| lowercase(&text[before.start..token.range.end]));
        }
        Some(token)
    })
}

/// The terms that follow each other where a document has a text.
#[derive(PartialEq, Eq)]
pub(crate) struct Phrase {
    pub(crate) terms: Vec<Vec<u8>>,
    /// For Chinese text: how many positions it takes. Its last term is at the last of them.
    pub(crate) width: Option<u32>,
}

impl Phrase {
    pub(crate) fn of<'a>(tokens: impl Iterator<Item = Token<'a>>, language: Language) -> Self {
        let all: Vec<_> = tokens.collect();
        let is_chinese = language.is_chinese() && all.iter().any(|token| token.word[0] >= FIRST_WIDE_BYTE);
        let width = is_chinese.then_some(all.len() as u32);
        // A pair has the character before it too.
        let skipped = usize::from(all.get(1).is_some_and(|second| second.pair.is_some()));
        let terms = all.into_iter().skip(skipped).map(|token| token.pair.unwrap_or(token.word).into_owned());
        Self { terms: terms.collect(), width }
    }
}

/// Whether an index has this word only in pieces, as Chinese text.
pub(crate) fn is_split(word: &[u8], language: Language) -> bool {
    language.is_chinese() && !word.is_ascii() && {
        let text = escape(word);
        tokens(&text, StopWords::NONE, language).any(|token| token.range.len() < text.len())
    }
}

/// The parts of a word between Chinese punctuation and spaces.
pub(crate) fn chinese_words(word: &[u8]) -> Vec<Vec<u8>> {
    let (mut words, mut end) = (Vec::<Vec<u8>>::new(), None);
    for token in tokens(&escape(word), StopWords::NONE, Language::chinese()) {
        match words.last_mut().filter(|_| end == Some(token.range.start)) {
            Some(last) => last.extend(&*token.word),
            None => words.push(token.word.into_owned()),
        }
        end = Some(token.range.end);
    }
    words
}

/// The first byte of U+2000 in UTF-8. In Chinese text, each character from there on is a piece of its own.
const FIRST_WIDE_BYTE: u8 = 0xe2;

/// The length of the first piece of a run of Chinese text, and whether it is a word and not punctuation.
///
/// Each character is a word, and a query searches its characters as a phrase. A dictionary would split some texts in
/// another way than the query, and so miss words that they plainly have.
fn chinese_piece(run: &[u8]) -> (usize, bool) {
    let letter_at = |at: usize| run[at..run.len().min(at + 4)].utf8_chunks().next()?.valid().chars().next();
    // The general punctuation begins here, and the scripts of East Asia follow.
    let mut wide = (0..run.len()).filter_map(|at| Some((at, letter_at(at).filter(|letter| *letter >= '\u{2000}')?)));
    match wide.next() {
        Some((0, letter)) => (letter.len_utf8(), letter.is_alphanumeric()),
        Some((at, _)) => (at, true),
        None => (run.len(), true),
    }
}

/// The length of the word at the start of a text. A backslash makes a separator a part of the word.
pub(crate) fn word_length(text: &[u8]) -> usize {
    let mut at = 0;
    loop {
        match text[at..] {
            [b'\\', next, ..] if is_escapable(next) => at += 2,
            [byte, ..] if is_word_byte(byte) => at += 1,
            _ => return at,
        }
    }
}

pub(crate) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn is_escapable(byte: u8) -> bool {
    byte.is_ascii_punctuation() || byte.is_ascii_whitespace()
}

/// The inverse of [`unescape`]: puts a backslash before each separator in a word.
pub(crate) fn escape(word: &[u8]) -> Vec<u8> {
    let needs_backslash = |byte: u8| is_escapable(byte) && !is_word_byte(byte);
    word.iter().flat_map(|&byte| needs_backslash(byte).then_some(b'\\').into_iter().chain([byte])).collect()
}

/// Removes the backslashes before punctuation and white space.
pub(crate) fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let (mut bytes, mut plain) = (text.iter().copied().peekable(), Vec::with_capacity(text.len()));
    while let Some(byte) = bytes.next() {
        plain.push(bytes.next_if(|next| byte == b'\\' && is_escapable(*next)).unwrap_or(byte));
    }
    plain.into()
}

/// Converts each character on its own, so that a prefix of a word stays a prefix. Invalid UTF-8 is kept.
pub(crate) fn lowercase<'a>(text: impl Into<Cow<'a, [u8]>>) -> Cow<'a, [u8]> {
    let text = text.into();
    if text.iter().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return text;
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        // Greek has two forms of the small sigma.
        let folded =
            chunk.valid().chars().flat_map(char::to_lowercase).map(|small| if small == 'ς' { 'σ' } else { small });
        lower.extend(folded.collect::<String>().into_bytes());
        lower.extend(chunk.invalid());
    }
    lower.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_split_folded_and_stemmed() {
        let text = "The Éclair\\-shop, snake_case\nand a\\b 1.5 \\".as_bytes();
        let words: Vec<_> =
            tokens(text, &StopWords::English, Language::default()).map(|token| token.word.into_owned()).collect();
        assert_eq!(words, ["éclair-shop", "snake_case", "b", "1", "5"].map(str::as_bytes));
        assert!(DEFAULT_STOP_WORDS.iter().all(|word| StopWords::English.contains(word.as_bytes())));
        (0..LANGUAGES.len() as u8).for_each(|at| assert!(!Language(at).stem("αντιθετε".as_bytes()).is_empty()));
        assert_eq!(Language::default().indexed_stem(b"running").as_deref(), Some(&b"run"[..]));
        assert_eq!(Language::parse(b"German").unwrap().stem("häuser".as_bytes()), &b"haus"[..]);
        assert_eq!(lowercase("ΟΔΟΣ".as_bytes()), lowercase("οδος".as_bytes()));
        assert_eq!(lowercase(&b"A\xffB"[..]), &b"a\xffb"[..]);
        let greek = Language::parse(b"greek").unwrap();
        assert_eq!(greek.stem(&lowercase("Δρόμος".as_bytes())), greek.stem("δρόμου".as_bytes()));
        assert_eq!([b"jon".as_slice(), b"john"].map(phonetic_code), [Some("JN".to_owned()), Some("JN".to_owned())]);
        let russian = Language::parse(b"russian").unwrap();
        assert_eq!(russian.stem("зелёный".as_bytes()), russian.stem("зеленый".as_bytes()));
    }

    #[test]
    fn chinese_is_split_into_characters() {
        let (text, chinese) = ("喜欢Rüst\\-2，数据 the 。".as_bytes(), Language::parse(b"chinese").unwrap());
        let words: Vec<_> = tokens(text, &StopWords::English, chinese).map(|token| token.word.into_owned()).collect();
        assert_eq!(words, ["喜", "欢", "rüst-2", "数", "据"].map(str::as_bytes));
        let mut random = keyspace::Random::new(1);
        let letters: Vec<char> = "我们数据库カタひらก่าລខ្မ한é\u{200d}\u{301}😀🇩，a1_\\. ".chars().collect();
        for _ in 0..3000 {
            let text: String = (0..random.below(12)).map(|_| letters[random.below(letters.len())]).collect();
            assert!(tokens(text.as_bytes(), StopWords::NONE, chinese).all(|token| !token.word.is_empty()));
        }
    }

    /// A panic while a key is indexed would end every replica.
    #[test]
    fn no_word_makes_a_stemmer_panic() {
        let alphabets = [
            "aeiouylnrstdgkmbhcvjqx'",
            "aeinsäöüßéèêëïáíóúãõçñåæøőűışğăâîșțln",
            "аеиоуыяюёйвгнмстлшщьх",
            "اأإآلويهةنتمكبفسىئؤًّـ",
            "அஆஇஉஎகஙசடணதநபமயரலவளறனாிீுூெேைொோ்",
            "αεηιουωάέήίόύώϊβγδκλμνπρστς",
            "աեիոունրմցկվյւ",
            "कनरतमसहयेाीोंिु्",
            "אבגדהוזטיכלמנסעפצקרשתַָּךםןףץ",
            "aeiouąčęėįšųūžćđjmnstrl",
            "cghswtzjxpkdlmnaeiouy",
            "aé😀яل்",
        ];
        let mut random = keyspace::Random::new(1);
        for letters in alphabets.map(|alphabet| alphabet.chars().collect::<Vec<_>>()) {
            for _ in 0..1500 {
                let word: String = (0..=random.below(9)).map(|_| letters[random.below(letters.len())]).collect();
                (0..LANGUAGES.len() as u8).for_each(|at| assert!(!Language(at).stem(word.as_bytes()).is_empty()));
                assert!(phonetic_code(word.as_bytes()).is_none_or(|code| code.len() <= 4));
            }
        }
    }
}
