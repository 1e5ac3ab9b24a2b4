/* Templates of runtimes that have threads. */
#pragma once

#include <sys/types.h>

#include "hook.h"

#pragma GCC visibility push(hidden)

/* Notes the memory that the runtime has before its warm-up. */
void begin_warm_up(void);

/* Like serve_as_template(), from any thread of a process. Returns in the process of a program that has begun, with all threads
 * running. A program gets a plain start if `can_fork` rejects it, or its limits are too low.
 *
 * First it returns once without a command, in the process of the proof. That must use the runtime's threads, and exit with 0.
 * Otherwise the template ends. */
struct program serve_with_threads(bool (*can_fork)(struct program *));

/* Returns the id that a thread of the template has in this process. Any other id stays as it is. */
pid_t current_thread_id(pid_t former_id);

/* Notes the runtime's descriptors, and returns their set. Ends the process if one is of an unknown kind. */
uint64_t list_descriptors(void);

/* Replaces each of them by an equal one that no other process has. Returns false if that fails. */
bool renew_descriptors(void);

#pragma GCC visibility pop
