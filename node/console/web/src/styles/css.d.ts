/** Style sheets, which esbuild bundles. They export nothing. */
declare module "*.css" {}
