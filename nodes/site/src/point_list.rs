//! The points of a node: those in its config, and those in its table file.

use std::{collections::HashSet, path::PathBuf};

use kailash_core::{Error, Result, node::Context};

use crate::{
    machine::Point,
    table_file::{FileLayout, PointConfig, read_points},
};

pub(crate) struct PointList<C: PointConfig> {
    defaults: C::Defaults,
    listed: Vec<C::Point>,
    file: Option<(PathBuf, FileLayout)>,
}

impl<C: PointConfig> PointList<C> {
    /// Validates the `listed` points.
    pub(crate) fn new(
        listed: &[C],
        file: Option<PathBuf>,
        layout: Option<FileLayout>,
        defaults: C::Defaults,
    ) -> Result<Self> {
        let noun = C::Point::NOUN;
        let mut points = Vec::with_capacity(listed.len());
        for (index, config) in listed.iter().enumerate() {
            points.push(config.resolve(defaults).map_err(|error| error.at(format!("{noun}s[{index}]")))?);
        }

        if let Some(path) = file {
            let layout = layout.unwrap_or_default();
            layout.check::<C>().map_err(|error| error.at("file_layout"))?;
            return Ok(Self { defaults, listed: points, file: Some((path, layout)) });
        }
        if layout.is_some() {
            return Err(Error::invalid("config.invalid", format!("`file_layout` needs `{noun}s_file`"))
                .at("file_layout"));
        }
        Self::complete(&mut points).map_err(|error| error.at(format!("{noun}s")))?;
        Ok(Self { defaults, listed: points, file: None })
    }

    /// Returns all points. There is at least one.
    pub(crate) async fn load(&self, cx: &Context) -> Result<Vec<C::Point>> {
        let mut points = self.listed.clone();
        if let Some((path, layout)) = self.file.clone() {
            let defaults = self.defaults;
            points.extend(cx.blocking(move || read_points::<C>(&path, &layout, defaults)).await?);
            Self::complete(&mut points)?;
        }
        Ok(points)
    }

    fn complete(points: &mut [C::Point]) -> Result<()> {
        let noun = C::Point::NOUN;
        let invalid = |message: String| Err(Error::invalid(C::Point::CONFIG_CODE, message));
        if points.is_empty() {
            return invalid(format!("neither `{noun}s` nor `{noun}s_file` has a {noun}"));
        }

        let mut names = HashSet::new();
        for point in &*points {
            if !names.insert(point.name()) {
                return invalid(format!("two {noun}s have the name `{}`", point.name()));
            }
        }
        C::link(points)
    }
}
