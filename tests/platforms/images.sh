# Builds images for the scripts of this directory. They source this file at the top of the tree, and set WORK.

. deploy/lib/common.sh
. deploy/lib/progress.sh
. deploy/lib/engine.sh
. deploy/lib/sources.sh
. deploy/lib/debian.sh
. deploy/lib/images.sh

readonly ENGINE_IMAGE=quorun.invalid/test-engine:$VERSION
INSTALL=0
FORCE=0

# Builds an image that installs Debian's packages, unless it is up to date.
prepare_test_image() { # NAME CONTEXT BASE [OPTION]...
    ! is_up_to_date "$@" || return 0
    find_proxies
    find_mirrors
    build_image "$@" --build-arg "DEBIAN_MIRROR=$DEBIAN_MIRROR" >&2
}

prepare_engine_image() {
    require_builder
    image_exists "$PYTHON_IMAGE" || die "the image $PYTHON_IMAGE is missing; run ./deploy.sh images"
    prepare_test_image "$ENGINE_IMAGE" tests/platforms/engine "$PYTHON_IMAGE"
}
