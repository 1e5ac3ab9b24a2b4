//! Files of the console. Written by `npm run build`.

/// Name and compressed content of each file.
#[rustfmt::skip]
pub(crate) const FILES: &[(&str, &[u8])] = &[
    ("chunk-3D57TMVK.js", include_bytes!("../assets/chunk-3D57TMVK.js.gz")),
    ("chunk-BY6PXR6X.js", include_bytes!("../assets/chunk-BY6PXR6X.js.gz")),
    ("chunk-MFEQUFHT.js", include_bytes!("../assets/chunk-MFEQUFHT.js.gz")),
    ("chunk-OOJM4CTU.js", include_bytes!("../assets/chunk-OOJM4CTU.js.gz")),
    ("chunk-QHBFSK5W.js", include_bytes!("../assets/chunk-QHBFSK5W.js.gz")),
    ("chunk-XMZLJSNG.js", include_bytes!("../assets/chunk-XMZLJSNG.js.gz")),
    ("chunk-XYQZ2QSB.js", include_bytes!("../assets/chunk-XYQZ2QSB.js.gz")),
    ("clike-4T3B6FZ6.js", include_bytes!("../assets/clike-4T3B6FZ6.js.gz")),
    ("console-DTHW3HYZ.js", include_bytes!("../assets/console-DTHW3HYZ.js.gz")),
    ("console-L5MIJAR5.css", include_bytes!("../assets/console-L5MIJAR5.css.gz")),
    ("dist-2H3S4SQC.js", include_bytes!("../assets/dist-2H3S4SQC.js.gz")),
    ("dist-A7ORISVG.js", include_bytes!("../assets/dist-A7ORISVG.js.gz")),
    ("dist-C6QWL23G.js", include_bytes!("../assets/dist-C6QWL23G.js.gz")),
    ("dist-KYNQ4XFC.js", include_bytes!("../assets/dist-KYNQ4XFC.js.gz")),
    ("dist-NGBF7VFB.js", include_bytes!("../assets/dist-NGBF7VFB.js.gz")),
    ("dist-VOTTLW7F.js", include_bytes!("../assets/dist-VOTTLW7F.js.gz")),
    ("dist-ZKYSDOKV.js", include_bytes!("../assets/dist-ZKYSDOKV.js.gz")),
    ("dist-ZOP5O2NS.js", include_bytes!("../assets/dist-ZOP5O2NS.js.gz")),
    ("editor-ZCDUMNXN.js", include_bytes!("../assets/editor-ZCDUMNXN.js.gz")),
    ("icon-JFQ5XNPJ.svg", include_bytes!("../assets/icon-JFQ5XNPJ.svg.gz")),
    ("index.html", include_bytes!("../assets/index.html.gz")),
    ("list-ET2IXZ6N.js", include_bytes!("../assets/list-ET2IXZ6N.js.gz")),
    ("markup-BI5M3252.js", include_bytes!("../assets/markup-BI5M3252.js.gz")),
    ("perl-OF7VBM6A.js", include_bytes!("../assets/perl-OF7VBM6A.js.gz")),
    ("ruby-WRR6TDYQ.js", include_bytes!("../assets/ruby-WRR6TDYQ.js.gz")),
    ("shell-ZKO6AMRR.js", include_bytes!("../assets/shell-ZKO6AMRR.js.gz")),
    ("sql-GQ5KLLMX.js", include_bytes!("../assets/sql-GQ5KLLMX.js.gz")),
    ("terminal-BXSUPKPQ.js", include_bytes!("../assets/terminal-BXSUPKPQ.js.gz")),
];
