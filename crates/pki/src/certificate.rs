//! What an X.509 certificate says about itself.
//!
//! ```text
//! Certificate  SEQUENCE { tbs, algorithm, signature }
//! tbs          SEQUENCE { [0] version?, serial, algorithm, issuer, validity, subject, public key, ..., [3] extensions? }
//! ```
//! This reads and decides nothing: webpki verifies the certificates of others.

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificate {
    /// In hex digits, as `openssl x509 -serial` shows it.
    pub serial: String,
    /// When it begins to be valid, in seconds since 1970.
    pub not_before: i64,
    /// When it expires, in seconds since 1970.
    pub not_after: i64,
    /// The common name of its subject; empty if there is none, or more than one.
    pub common_name: String,
    /// The URIs among its alternative names.
    pub uris: Vec<String>,
    /// Its public key, in DER.
    pub public_key: Vec<u8>,
    /// 1 or 3. Certificates without extensions are often of version 1.
    pub version: u8,
}

const INTEGER: u8 = 0x02;
const OCTETS: u8 = 0x04;
const OBJECT_ID: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERAL_TIME: u8 = 0x18;
const BMP_STRING: u8 = 0x1e;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
/// A URI among alternative names.
const URI: u8 = 0x86;

/// 2.5.4.3
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// 2.5.29.17
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];

impl Certificate {
    /// Reads a certificate in DER. `None` if it is none.
    pub fn read(der: &[u8]) -> Option<Self> {
        let mut tbs = Reader(Reader(Reader(der).take(SEQUENCE)?).take(SEQUENCE)?);
        let version = tbs.take(VERSION).and_then(|version| Reader(version).take(INTEGER)?.first().copied());
        // A number whose first bit is set has a zero in front.
        let serial = match tbs.take(INTEGER)? {
            [0, serial @ ..] if !serial.is_empty() => serial,
            serial => serial,
        };
        let serial = serial.iter().map(|byte| format!("{byte:02X}")).collect();
        let (_algorithm, _issuer) = (tbs.take(SEQUENCE)?, tbs.take(SEQUENCE)?);
        let mut validity = Reader(tbs.take(SEQUENCE)?);
        let (not_before, not_after) = (validity.time()?, validity.time()?);
        let common_name = common_name(tbs.take(SEQUENCE)?).unwrap_or_default();
        let public_key = tbs.take_whole(SEQUENCE)?.to_vec();
        let uris = tbs.find(EXTENSIONS).and_then(uris).unwrap_or_default();
        let version = version.unwrap_or(0).saturating_add(1);
        Some(Self { serial, not_before, not_after, common_name, uris, public_key, version })
    }

    /// What it is called in lines about its owner: the common name, a URI, or else its serial number.
    pub fn name(&self) -> String {
        match (self.common_name.as_str(), self.uris.first()) {
            ("", Some(uri)) => uri.clone(),
            ("", None) => format!("serial {}", self.serial),
            (name, _) => name.to_owned(),
        }
    }
}

/// The one common name of a subject: a list of sets of pairs.
fn common_name(subject: &[u8]) -> Option<String> {
    let (mut sets, mut names) = (Reader(subject), Vec::new());
    while let Some(set) = sets.take(SET) {
        let mut pairs = Reader(set);
        while let Some(pair) = pairs.take(SEQUENCE) {
            let mut pair = Reader(pair);
            if pair.take(OBJECT_ID)? == COMMON_NAME {
                names.push(pair.any()?);
            }
        }
    }
    let [(tag, bytes)] = names[..] else { return None };
    let name = if tag == BMP_STRING {
        let (units, _) = bytes.as_chunks::<2>();
        String::from_utf16(&units.iter().map(|unit| u16::from_be_bytes(*unit)).collect::<Vec<_>>()).ok()?
    } else {
        String::from_utf8(bytes.to_vec()).ok()?
    };
    is_name(&name).then_some(name)
}

/// The URIs in the extension with the alternative names.
fn uris(extensions: &[u8]) -> Option<Vec<String>> {
    let (mut all, mut found) = (Reader(Reader(extensions).take(SEQUENCE)?), Vec::new());
    while let Some(extension) = all.take(SEQUENCE) {
        let mut extension = Reader(extension);
        if extension.take(OBJECT_ID)? != ALTERNATIVE_NAMES {
            continue;
        }
        let mut names = Reader(Reader(extension.find(OCTETS)?).take(SEQUENCE)?);
        while let Some((tag, name)) = names.any() {
            let uri = (tag == URI).then(|| String::from_utf8(name.to_vec()).ok()).flatten();
            found.extend(uri.filter(|uri| is_name(uri)));
        }
    }
    Some(found)
}

/// Whether a text can name a user. A zero byte or a line break in it would be meant to deceive.
fn is_name(text: &str) -> bool {
    !text.is_empty() && !text.chars().any(char::is_control)
}

/// What is left of a sequence of values in DER: a tag, a length and the content each.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// The next value, if it has this tag.
    fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        if self.0.first() == Some(&tag) { self.any().map(|(_, content)| content) } else { None }
    }

    /// The same with its tag and length.
    fn take_whole(&mut self, tag: u8) -> Option<&'a [u8]> {
        let before = self.0;
        self.take(tag)?;
        Some(&before[..before.len() - self.0.len()])
    }

    /// The first value with this tag; skips others.
    fn find(&mut self, tag: u8) -> Option<&'a [u8]> {
        loop {
            let (found, content) = self.any()?;
            if found == tag {
                return Some(content);
            }
        }
    }

    /// The next value and its tag.
    fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&[tag, first], mut rest) = self.0.split_first_chunk()?;
        let mut length = usize::from(first);
        if first >= 0x80 {
            // The number of bytes that hold the length. More than 4 are of no certificate.
            let (bytes, behind) =
                rest.split_at_checked(usize::from(first & 0x7f)).filter(|(bytes, _)| bytes.len() <= 4)?;
            length = bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
            rest = behind;
        }
        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, content))
    }

    /// A time, in seconds since 1970.
    fn time(&mut self) -> Option<i64> {
        let (tag, text) = self.any()?;
        let (century_digits, digits) = match tag {
            UTC_TIME => (0, text.strip_suffix(b"Z")?),
            GENERAL_TIME => (2, text.strip_suffix(b"Z")?),
            _ => return None,
        };
        if digits.len() != 12 + century_digits || !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let number =
            |from: usize, to: usize| digits[from..to].iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
        let year = match (tag, number(0, century_digits + 2)) {
            (UTC_TIME, year @ 0..50) => 2000 + year,
            (UTC_TIME, year) => 1900 + year,
            (_, year) => year,
        };
        let [month, day, hour, minute, second] =
            [0, 1, 2, 3, 4].map(|at| number(century_digits + 2 + 2 * at, century_digits + 4 + 2 * at));
        Some(((days(year, month, day) * 24 + hour) * 60 + minute) * 60 + second)
    }
}

/// The days from 1970-01-01 to a date.
fn days(year: i64, month: i64, day: i64) -> i64 {
    // Counts years from March, so that a leap day is the last of its year.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    365 * year + leap_days + (153 * month + 2) / 5 + day - 1 - 719_468
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read() {
        let time = |tag: u8, text: &str| {
            let der = [&[tag, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
            Reader(&der).time()
        };
        assert_eq!(time(UTC_TIME, "700101000000Z"), Some(0));
        assert_eq!(time(UTC_TIME, "000229123456Z"), Some(951_827_696));
        assert_eq!(time(GENERAL_TIME, "20500301000000Z"), Some(2_529_705_600));
        for (tag, text) in
            [(UTC_TIME, "7001010000Z"), (UTC_TIME, "70010100000xZ"), (GENERAL_TIME, "700101000000Z"), (2, "0")]
        {
            assert_eq!(time(tag, text), None, "{text}");
        }
    }

    /// Nothing that somebody sends may make this panic.
    #[test]
    fn what_is_no_certificate_is_refused() {
        let mut bytes = vec![0x30, 0x84, 0xff, 0xff, 0xff, 0xff, 0x30, 0x80];
        assert_eq!(Certificate::read(&bytes), None);
        for seed in 0..10_000_u32 {
            let at = seed as usize % bytes.len();
            bytes[at] = (seed.wrapping_mul(2_654_435_761) >> 24) as u8;
            assert_eq!(Certificate::read(&bytes), None);
        }
    }
}
