/* Preloaded library that makes Perl a template.
 *
 * Perl opens a placeholder, and waits when its parser reads the first line. It has compiled `strict` and `warnings` by then, which
 * take longer than the rest of the start. Only a program that begins with them keeps them.
 */
#include <EXTERN.h>
#include <perl.h>

#include <regex.h>

#include "hook.h"

/* PERL5OPT of a program whose output somebody watches (languages.toml). */
static const char LIVE[] = "-M5;$|=1";

static bool is_template;
static const char *last_word;
static int name_index;
static int placeholder = -1;

/* Beginning of a source that uses the pragmas before anything else. */
static regex_t prologue;

__attribute__((constructor)) static void start(int argc, char **argv) {
    is_template = take_socket();
    name_index = argc - 1;
    last_word = argv[name_index];
}

/* Makes Perl forget a package. Freeing it would copy the pages that it is in. */
static void hide(pTHX_ const char *package, const char *file) {
    SvREFCNT_inc(hv_delete(PL_defstash, package, (I32)strlen(package), 0));
    hv_delete(GvHVn(PL_incgv), file, (I32)strlen(file), G_DISCARD);
}

static void hide_unused_pragmas(pTHX_ int source) {
    char text[1024] = {0};
    regmatch_t match = {0, 0};
    if (pread(source, text, sizeof text - 1, 0) < 0 || regexec(&prologue, text, 1, &match, 0)) match.rm_eo = 0;
    text[match.rm_eo] = '\0';
    bool has_strict = false, has_warnings = false;
    for (char *rest = text, *line; (line = strsep(&rest, "\n")) != NULL;) {
        has_strict |= strchr(line, '#') == NULL && strstr(line, "strict") != NULL;
        has_warnings |= strchr(line, '#') == NULL && strstr(line, "warnings") != NULL;
    }
    if (!has_strict) hide(aTHX_ "strict::", "strict.pm");
    if (!has_warnings) hide(aTHX_ "warnings::", "warnings.pm");
    if (!has_strict && !has_warnings) hide(aTHX_ "Carp::", "Carp.pm");
}

static void take_environment(pTHX) {
    /* With its magic, the hash would clear the environment of the process. */
    HV *variables = GvHVn(PL_envgv);
    sv_unmagic((SV *)variables, PERL_MAGIC_env);
    hv_clear(variables);
    hv_magic(variables, NULL, PERL_MAGIC_env);
    for (char **variable = environ; *variable != NULL; variable++) {
        const char *value = strchr(*variable, '=');
        hv_store(variables, *variable, (I32)(value - *variable), newSVpv(value + 1, 0), 0);
    }
    PL_origenviron = environ;
}

static void take_arguments(pTHX_ const struct program *program) {
    const char *name = program->argv[name_index];
    PL_origargc = program->argc;
    PL_origargv = program->argv;
    PL_origalen = (U32)program->arguments.size;
    PL_origfilename = savepv(name);
    CopFILE_free(PL_curcop);
    CopFILE_set(PL_curcop, name);
    sv_setpv(get_sv("0", 0), name);
    for (int i = name_index + 1; i < program->argc; i++) av_push(GvAVn(PL_argvgv), newSVpv(program->argv[i], 0));
}

/* Returns in the process of a program, whose source has the descriptor of the placeholder. */
static void fork_programs(pTHX) {
    if (regcomp(&prologue, "^([ \t\r\n]|#[^\n]*\n|use (strict|warnings);)*", REG_EXTENDED) || getenv("PERL5OPT")) _exit(1);
    /* Messages name each eval by its number. */
    U32 evals = PL_evalseq;
    eval_pv("require strict; require warnings", true);
    PL_evalseq = evals;
    struct program program = serve_as_template(&(struct callbacks){0});
    const char *options = getenv("PERL5OPT");
    if (program.has_terminal || (options != NULL && strcmp(options, LIVE) != 0)
        || open64(program.argv[name_index], O_RDONLY | O_CLOEXEC) != placeholder)
        start_plainly(program.argv);
    begin_program();
    hide_unused_pragmas(aTHX_ placeholder);
    take_environment(aTHX);
    take_arguments(aTHX_ &program);
    time(&PL_basetime);
    if (options != NULL) IoFLAGS(GvIOp(PL_defoutgv)) |= IOf_FLUSH;
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = va_arg(rest, int);
    va_end(rest);
    if (!is_template || strcmp(path, last_word) != 0) return ORIGINAL(open64)(path, flags, mode);
    return placeholder = ORIGINAL(open64)("/dev/null", flags);
}

ssize_t read(int descriptor, void *buffer, size_t size) {
    if (is_template && descriptor == placeholder) {
        is_template = false;
        dTHX;
        fork_programs(aTHX);
    }
    return ORIGINAL(read)(descriptor, buffer, size);
}
