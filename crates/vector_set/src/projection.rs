//! REDUCE: a matrix that maps the vectors of a set to fewer dimensions.

use std::sync::Arc;

/// The matrix is saved with its set, and each VADD and VSIM multiplies by it.
pub(crate) const CELLS_MAX: usize = 1 << 24;

#[derive(Clone)]
pub(crate) struct Projection {
    pub(crate) input_dimensions: usize,
    /// One row for each dimension of the result.
    pub(crate) matrix: Arc<[f32]>,
}

impl Projection {
    /// The first rows of a Hadamard matrix, as in Redis. `None` if the matrix would be too large.
    pub(crate) fn new(input_dimensions: usize, output_dimensions: usize) -> Option<Self> {
        let scale = (1.0 / (input_dimensions as f64).sqrt()) as f32;
        let cell =
            |at: usize| [scale, -scale][((at / input_dimensions) & (at % input_dimensions)).count_ones() as usize % 2];
        let count = input_dimensions * output_dimensions;
        (count <= CELLS_MAX).then(|| Self { input_dimensions, matrix: (0..count).map(cell).collect() })
    }

    pub(crate) fn apply(&self, input: &[f32]) -> Vec<f32> {
        let dot = |row: &[f32]| row.iter().zip(input).fold(0.0, |sum, (cell, component)| sum + cell * component);
        self.matrix.chunks(self.input_dimensions).map(dot).collect()
    }
}
