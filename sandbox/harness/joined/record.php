<?php
// Follows a program and its tests in their file, and writes the record of the assertion.
quorun_passed();

function quorun_checked() {
    $GLOBALS['quorun_kind'] = '=';
    return true;
}

function quorun_caught($error) {
    if ($error instanceof \AssertionError) $GLOBALS['quorun_failed'] = true;
}

function quorun_exit_status($status) {
    if ($status === 0) quorun_passed();
    return $status;
}

function quorun_passed() {
    if (isset($GLOBALS['quorun_failed'])) exit(1);
    foreach (['zend.assertions', 'assert.active', 'assert.exception'] as $name) {
        if (!filter_var(ini_get($name), FILTER_VALIDATE_BOOL)) throw new \Error("$name was switched off");
    }

    $kind = $GLOBALS['quorun_kind'] ?? '?';
    file_put_contents('__quorun__/records', $kind . file_get_contents('__quorun__/proofs') . "\n");
}
