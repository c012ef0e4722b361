//! The further terms that a word of a query matches: its stem, its synonyms and its sound.

use crate::analysis::Language;
use crate::catalog::Synonyms;
use crate::definition::{Definition, FieldMask};
use crate::index::text::{phonetic_term, stem_term};

/// The default expands nothing, as with VERBATIM.
#[derive(Clone, Copy, Default)]
pub(crate) struct Expanders<'a> {
    pub(crate) language: Option<Language>,
    pub(crate) synonyms: Option<&'a Synonyms>,
    pub(crate) has_phonetics: bool,
}

impl Expanders<'_> {
    /// The terms besides the word itself. `phonetic` is the attribute `$phonetic`.
    pub(crate) fn terms(
        self,
        definition: &Definition,
        word: &[u8],
        fields: FieldMask,
        phonetic: Option<bool>,
    ) -> Vec<Vec<u8>> {
        let mut terms = Vec::new();
        if let Some(language) = self.language.filter(|_| definition.text_fields(|field| field.is_stemmed) & fields != 0)
        {
            let stem = language.stem(word);
            terms.extend([stem_term(&stem), stem.into_owned()]);
        }
        terms.extend(self.synonyms.into_iter().flat_map(|synonyms| synonyms.of(word)).map(Vec::from));
        if self.has_phonetics
            && phonetic != Some(false)
            && definition.text_fields(|field| field.is_phonetic) & fields != 0
        {
            terms.extend(phonetic_term(word));
        }
        terms.retain(|term| term != word);
        terms
    }
}
