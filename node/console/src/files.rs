//! Files of the console. Written by `npm run build`.

/// Name and compressed content of each file.
#[rustfmt::skip]
pub(crate) const FILES: &[(&str, &[u8])] = &[
    ("chunk-CZZC5OC7.js", include_bytes!("../assets/chunk-CZZC5OC7.js.gz")),
    ("chunk-E2U7XVHF.js", include_bytes!("../assets/chunk-E2U7XVHF.js.gz")),
    ("chunk-MEAWCKHD.js", include_bytes!("../assets/chunk-MEAWCKHD.js.gz")),
    ("chunk-OOJM4CTU.js", include_bytes!("../assets/chunk-OOJM4CTU.js.gz")),
    ("chunk-RV4PN2O2.js", include_bytes!("../assets/chunk-RV4PN2O2.js.gz")),
    ("chunk-U55K35FY.js", include_bytes!("../assets/chunk-U55K35FY.js.gz")),
    ("chunk-WHHL7ACF.js", include_bytes!("../assets/chunk-WHHL7ACF.js.gz")),
    ("clike-4T3B6FZ6.js", include_bytes!("../assets/clike-4T3B6FZ6.js.gz")),
    ("console-LERCBO3C.css", include_bytes!("../assets/console-LERCBO3C.css.gz")),
    ("console-XFCUMTKV.js", include_bytes!("../assets/console-XFCUMTKV.js.gz")),
    ("dist-2BPCW4LG.js", include_bytes!("../assets/dist-2BPCW4LG.js.gz")),
    ("dist-C42H5P7P.js", include_bytes!("../assets/dist-C42H5P7P.js.gz")),
    ("dist-FTUMMYWW.js", include_bytes!("../assets/dist-FTUMMYWW.js.gz")),
    ("dist-HDHXOQEJ.js", include_bytes!("../assets/dist-HDHXOQEJ.js.gz")),
    ("dist-HW7CZN2N.js", include_bytes!("../assets/dist-HW7CZN2N.js.gz")),
    ("dist-OGXNKKQS.js", include_bytes!("../assets/dist-OGXNKKQS.js.gz")),
    ("dist-WIUVLDPR.js", include_bytes!("../assets/dist-WIUVLDPR.js.gz")),
    ("dist-XNMZABWA.js", include_bytes!("../assets/dist-XNMZABWA.js.gz")),
    ("editor-Q2U6SNDV.js", include_bytes!("../assets/editor-Q2U6SNDV.js.gz")),
    ("icon-JFQ5XNPJ.svg", include_bytes!("../assets/icon-JFQ5XNPJ.svg.gz")),
    ("index.html", include_bytes!("../assets/index.html.gz")),
    ("list-ET2IXZ6N.js", include_bytes!("../assets/list-ET2IXZ6N.js.gz")),
    ("markup-362UWOWU.js", include_bytes!("../assets/markup-362UWOWU.js.gz")),
    ("perl-OF7VBM6A.js", include_bytes!("../assets/perl-OF7VBM6A.js.gz")),
    ("ruby-WRR6TDYQ.js", include_bytes!("../assets/ruby-WRR6TDYQ.js.gz")),
    ("shell-ZKO6AMRR.js", include_bytes!("../assets/shell-ZKO6AMRR.js.gz")),
    ("sql-GQ5KLLMX.js", include_bytes!("../assets/sql-GQ5KLLMX.js.gz")),
    ("terminal-UJAAP5AT.js", include_bytes!("../assets/terminal-UJAAP5AT.js.gz")),
];
