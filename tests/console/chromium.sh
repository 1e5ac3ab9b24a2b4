#!/usr/bin/env bash
# Starts Chromium without the popups of its address bar. It would render them for every test, even in headless mode.
# A second --disable-features would replace Playwright's own, so this script extends that one.
readonly OPTION=--disable-features=
exec "${CHROMIUM:-/usr/bin/chromium}" "${@/#$OPTION/${OPTION}WebUIOmniboxPopup,WebUIOmniboxAimPopup,}"
