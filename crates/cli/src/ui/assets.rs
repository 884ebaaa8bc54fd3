//! The files of the page, which are compiled into the binary. `page/main.js` lists the modules in reading order.

macro_rules! page_files {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!("page/", $path)))),*]
    };
}

/// Path and content of each file.
const FILES: &[(&str, &str)] = page_files![
    "api.js",
    "chart.js",
    "dialog.js",
    "dom.js",
    "fill.js",
    "format.js",
    "frame.js",
    "icon.svg",
    "index.html",
    "layout.css",
    "main.js",
    "pace.js",
    "parts.css",
    "parts.js",
    "phone.css",
    "roles.js",
    "route.js",
    "search.js",
    "table.js",
    "views/backups.js",
    "views/capacity.js",
    "views/changes.js",
    "views/classes.js",
    "views/cluster.js",
    "views/clusters.js",
    "views/condition.js",
    "views/logs.js",
    "views/migrations.js",
    "views/overview.js",
    "views/placement.js",
    "views/plan.js",
    "views/plans.js",
    "views/restore.js",
    "views/rollouts.js",
    "views/tenant.js",
    "views/tenants.js",
    "views/usage.js",
];

const MEDIA_TYPES: [(&str, &str); 4] = [
    (".html", "text/html; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".svg", "image/svg+xml"),
];

/// The media type and the content of the file at the path of a URL.
pub(crate) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    let name = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (_, content) = FILES.iter().find(|(file, _)| *file == name)?;
    let (_, media_type) = MEDIA_TYPES.iter().find(|(ending, _)| name.ends_with(ending))?;
    Some((*media_type, *content))
}
