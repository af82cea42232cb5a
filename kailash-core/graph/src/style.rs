//! The colours of the node categories, shared by all output formats.

/// The colours of one category.
pub(crate) struct CategoryColors {
    /// The category name; empty for unknown categories.
    pub(crate) name: &'static str,
    /// The colour of the border and the accent bar.
    pub(crate) strong: &'static str,
    /// The fill colour in light mode.
    pub(crate) light: &'static str,
    /// The fill colour in dark mode.
    pub(crate) dark: &'static str,
}

const fn colors(
    name: &'static str,
    strong: &'static str,
    light: &'static str,
    dark: &'static str,
) -> CategoryColors {
    CategoryColors { name, strong, light, dark }
}

/// The colours of each category. The last entry is the fallback.
pub(crate) static PALETTE: [CategoryColors; 9] = [
    colors("data", "#3b82f6", "#eaf2fe", "#14233d"),
    colors("logic", "#d97706", "#fff4e0", "#35250d"),
    colors("code", "#8b5cf6", "#f3eefe", "#251b3e"),
    colors("http", "#0d9488", "#e3f6f3", "#0d2e2b"),
    colors("text", "#db2777", "#fdebf4", "#391528"),
    colors("edge", "#16a34a", "#e8f7ec", "#10301b"),
    colors("stream", "#0891b2", "#e3f5fa", "#0b2c36"),
    colors("llm", "#4f46e5", "#ececfd", "#1d1b45"),
    colors("", "#64748b", "#f1f4f8", "#1e2631"),
];

/// Returns the index of `category` in [`PALETTE`].
pub(crate) fn palette_index(category: &str) -> usize {
    PALETTE.iter().position(|entry| entry.name == category).unwrap_or(PALETTE.len() - 1)
}
