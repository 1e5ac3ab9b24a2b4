<?php
// Calls a PHP program by a signature. `signature` and `signature::interpreted` in the crate `languages` describe the protocol.

namespace QuorunHarness;

const MAX_ITEMS = 2_000_000;
const MAX_SUMMARY = 1000;
define(__NAMESPACE__ . '\SIGNATURE', json_decode(file_get_contents('__quorun__/signature.json'), true));
const TABLES = SIGNATURE['tables'];
const METHODS = SIGNATURE['methods'];

/** Ends a case. Its message is the record. */
final class CaseError extends \Exception
{
    public static function misplaced(mixed $value, string $place): self
    {
        return new self('!a value of the type ' . get_debug_type($value) . " in the place of $place");
    }
}

function short_name(string $name): string
{
    return substr(strrchr("\\$name", '\\'), 1);
}

/** Defines a class of nodes that the program uses without defining it. It is the same class in every namespace. */
function define_nodes(string $class): void
{
    $name = short_name($class);
    if (!isset(SIGNATURE['definitions'][$name])) {
        return;
    }
    if ($class === $name || $class === "Standard\\$name") {
        $namespace = $class === $name ? '' : 'Standard';
        eval("namespace $namespace { #[\\AllowDynamicProperties] " . SIGNATURE['definitions'][$name] . '}');
    } else {
        class_alias($name, $class);
    }
}

/** Returns the program's class of this name, in any namespace. */
function own_class(string $name): ?\ReflectionClass
{
    static $classes = [];
    if (!$classes) {
        foreach (get_declared_classes() as $declared) {
            $class = new \ReflectionClass($declared);
            if ($class->isUserDefined() && $class->getFileName() !== __FILE__) {
                $classes[strtolower($class->getShortName())] ??= $class;
            }
        }
    }
    return $classes[strtolower($name)] ?? null;
}

/** Returns a function that makes a node. It uses the program's class, unless that has another purpose. */
function node_maker(array $table): \Closure
{
    $class = own_class($table['class']) ?? new \ReflectionClass($table['class']);
    foreach (['val', ...$table['links']] as $field) {
        if (!$class->hasProperty($field) || !$class->getProperty($field)->isPublic()) {
            $class = new \ReflectionClass("Standard\\{$table['class']}");
        }
    }

    $constructor = $class->getConstructor();
    if ($constructor?->getNumberOfParameters() && $constructor->getNumberOfRequiredParameters() <= 1) {
        return $class->newInstance(...);
    }
    return function (int $val) use ($class): object {
        $node = $class->newInstanceWithoutConstructor();
        $node->val = $val;
        return $node;
    };
}

function build_nodes(array $table, array $rows): array
{
    $nodes = array_map(node_maker($table), array_column($rows, 0));
    $at = fn (int $index): ?object => $nodes[$index] ?? null;
    foreach ($table['links'] as $n => $link) {
        foreach ($rows as $index => $row) {
            $nodes[$index]->$link = $table['has_list'] ? array_map($at, $row[$n + 1]) : $at($row[$n + 1]);
        }
    }
    return $nodes;
}

/** Writes values, and the nodes that they reach. */
final class Snapshot
{
    private array $nodes = [];
    private array $indices = [];
    private int $items = 0;

    private function count(int $items): void
    {
        $this->items += $items;
        if ($this->items > MAX_ITEMS) {
            throw new CaseError('!it has more than 2,000,000 items');
        }
    }

    private function index(mixed $node, int $table): int
    {
        if ($node === null) {
            return -1;
        }
        if (!is_object($node) || !property_exists($node, 'val')) {
            throw CaseError::misplaced($node, 'a ' . TABLES[$table]['class']);
        }

        $id = spl_object_id($node);
        if (!isset($this->indices[$table][$id])) {
            $this->count(1);
            $this->nodes[$table][] = $node;
            $this->indices[$table][$id] = count($this->nodes[$table]) - 1;
        }
        return $this->indices[$table][$id];
    }

    /** Lists and maps are both arrays in PHP, so the type decides whether the keys count. */
    public function value(mixed $value, ?array $type): mixed
    {
        if (isset($type['table'])) {
            return $this->index($value, $type['table']);
        }
        if ($type === null || !is_iterable($value)) {
            if (is_object($value) && !$value instanceof \stdClass) {
                throw new CaseError('!an object of the class ' . get_debug_type($value) . ' in the place of a plain value');
            }
            return $value;
        }

        $items = [];
        foreach ($value as $key => $item) {
            $this->count(1);
            $items[$type['key'] ? $key : count($items)] = $this->value($item, $type['item']);
        }
        return $type['key'] && array_is_list($items) ? (object) $items : $items;
    }

    public function rows(int $table, array $origins): array
    {
        $list = ['item' => ['table' => $table], 'key' => null];
        $rows = [];
        // The list of nodes grows during the loop.
        while ($node = $this->nodes[$table][count($rows)] ?? null) {
            $row = [$origins[spl_object_id($node)] ?? -1, $this->value($node->val ?? null, null)];
            foreach (TABLES[$table]['links'] as $link) {
                $row[] = TABLES[$table]['has_list'] ? $this->value($node->$link ?? [], $list) : $this->index($node->$link ?? null, $table);
            }
            $rows[] = $row;
        }
        return $rows;
    }
}

/** Checks the number of parameters, and defines the classes of nodes beside the function, which type hints do not trigger. */
function prepare_call(?\ReflectionFunctionAbstract $function, array $method): void
{
    $least = $function?->getNumberOfRequiredParameters() ?? 0;
    $count = count($method['passed']);
    if ($least > $count) {
        throw new CaseError("?it takes $least arguments, and the test has $count; expected `{$method['declaration']}`");
    }

    $scope = $function instanceof \ReflectionMethod ? $function->getDeclaringClass() : $function;
    foreach ($scope?->inNamespace() ? TABLES : [] as $table) {
        class_exists("{$scope->getNamespaceName()}\\{$table['class']}");
    }
}

/** Returns a method of the object, or else a plain function of the program. */
function find_function(?object $owner, array $method): \Closure
{
    foreach ($method['names'] as $name) {
        if ($owner && method_exists($owner, $name)) {
            $function = new \ReflectionMethod($owner, $name);
            prepare_call($function, $method);
            return $function->getClosure($owner);
        }
        foreach (SIGNATURE['shape'] === 'class' ? [] : get_defined_functions()['user'] as $defined) {
            $function = new \ReflectionFunction($defined);
            if (strcasecmp($function->getShortName(), $name) === 0 && $function->getFileName() !== __FILE__) {
                prepare_call($function, $method);
                return $function->getClosure();
            }
        }
    }
    $class = SIGNATURE['class'];
    throw new CaseError("?the program has no method {$method['names'][0]}; expected `{$method['declaration']}` in `class $class`");
}

function invoke(\Closure $function, array $method, array $arguments): mixed
{
    try {
        return $function(...$arguments);
    } catch (\TypeError $error) {
        $mismatch = strstr($error->getMessage(), ', called in ' . __FILE__, true);
        throw $mismatch ? new CaseError("?$mismatch; expected `{$method['declaration']}`") : $error;
    }
}

/** The nodes and calls of one test case. */
final class TestCase
{
    private array $nodes = [];
    private array $origins = [];

    public function __construct(private array $values)
    {
        foreach (TABLES as $table) {
            $nodes = build_nodes($table, array_shift($this->values));
            $this->nodes[] = $nodes;
            $this->origins[] = array_flip(array_map(spl_object_id(...), $nodes));
        }
    }

    private function argument(mixed $value, ?array $type): mixed
    {
        if (isset($type['table'])) {
            return $this->nodes[$type['table']][$value] ?? null;
        }
        if ($type === null || $value === null || $type['is_plain']) {
            return $value;
        }
        return array_map(fn (mixed $item): mixed => $this->argument($item, $type['item']), $value);
    }

    private function arguments(array $method, array $values): array
    {
        return array_map($this->argument(...), $values, $method['parameters']);
    }

    private function construct(\ReflectionClass $class, array $values): object
    {
        prepare_call($class->getConstructor(), SIGNATURE['constructor']);
        $construct = fn (mixed ...$arguments): object => new $class->name(...$arguments);
        return invoke($construct, SIGNATURE['constructor'], $this->arguments(SIGNATURE['constructor'], $values));
    }

    /** Makes a call, and returns its snapshot. */
    private function snapshot(\Closure $function, array $method, array $values): string
    {
        $arguments = $this->arguments($method, $values);
        $passed = [];
        foreach ($method['passed'] as $index) {
            $passed[] = &$arguments[$index];
        }
        $returned = invoke($function, $method, $passed);

        $snapshot = new Snapshot();
        $parts = [$method['is_void'] ? null : $snapshot->value($returned, $method['returns'])];
        if ($method['observed'] !== null) {
            $parts[] = $snapshot->value($arguments[$method['observed']], $method['parameters'][$method['observed']]);
        }
        foreach ($this->origins as $table => $origins) {
            $parts[] = $snapshot->rows($table, $origins);
        }
        return json_encode($parts, JSON_UNESCAPED_UNICODE | JSON_UNESCAPED_SLASHES) ?: throw new CaseError('!' . json_last_error_msg());
    }

    private function callSequence(): array
    {
        $name = SIGNATURE['class'];
        $constructor = SIGNATURE['constructor']['declaration'];
        $class = own_class($name) ?? throw new CaseError("?the program has no class $name; expected `class $name` with `$constructor`");
        $calls = array_pop($this->values);
        $owner = $this->construct($class, $this->values);

        $functions = [];
        $snapshots = [];
        foreach ($calls as $values) {
            $index = array_shift($values);
            $functions[$index] ??= find_function($owner, METHODS[$index]);
            $snapshots[] = $this->snapshot($functions[$index], METHODS[$index], $values);
        }
        return $snapshots;
    }

    public function snapshots(): array
    {
        if (SIGNATURE['shape'] === 'class') {
            return $this->callSequence();
        }

        $class = own_class(SIGNATURE['class']) ?? own_class('Solution');
        $owner = $class ? $this->construct($class, []) : null;
        $function = find_function($owner, METHODS[0]);
        if (SIGNATURE['shape'] === 'function') {
            return [$this->snapshot($function, METHODS[0], $this->values)];
        }

        [$encode, $decode] = METHODS;
        $text = invoke($function, $encode, $this->arguments($encode, $this->values));
        if (!is_string($text)) {
            throw CaseError::misplaced($text, "the string that {$encode['names'][0]} returns");
        }
        return [$this->snapshot(find_function($owner, $decode), $decode, [$text])];
    }
}

/** Removes the places in the harness from an exception, and from those that led to it. */
function hide_harness(\Throwable $error): void
{
    $is_own = fn (array $frame): bool => isset($frame['file']) && !str_starts_with($frame['file'], __FILE__);
    for (; $error; $error = $error->getPrevious()) {
        $base = new \ReflectionClass($error instanceof \Error ? \Error::class : \Exception::class);
        $base->getProperty('trace')->setValue($error, array_values(array_filter($error->getTrace(), $is_own)));
    }
}

/**
 * Returns in a new child for each case of a series. If a child fails, the parent ends as it did. `judging::calls::reuse` in the
 * executor describes the protocol.
 */
function fork_for_each_case(): void
{
    $ended = fopen('__quorun__/ended', 'w');
    $resume = fopen('__quorun__/resume', 'r');
    // Without room for a child, the parent runs the case itself.
    while (($child = @pcntl_fork()) > 0) {
        pcntl_waitpid($child, $status, 0, $usage);
        if (pcntl_wifsignaled($status)) {
            posix_kill(posix_getpid(), pcntl_wtermsig($status));
        }
        if ($status !== 0) {
            exit(pcntl_wexitstatus($status) ?: 1);
        }
        fwrite($ended, (string) $usage['ru_maxrss']);
        fread($resume, 1);
    }
}

/** The input and the records of the process. The program could change global variables. */
final class Run
{
    private static array $cases;
    private static $records;
    private static int $lapEnd = 0;

    /** Returns the microseconds of CPU time since the previous call. */
    private static function lap(): int
    {
        $usage = getrusage();
        $start = self::$lapEnd;
        self::$lapEnd = ($usage['ru_utime.tv_sec'] + $usage['ru_stime.tv_sec']) * 1_000_000 + $usage['ru_utime.tv_usec'] + $usage['ru_stime.tv_usec'];
        return self::$lapEnd - $start;
    }

    /** Returns the path of the program. */
    public static function prepare(): string
    {
        if (file_exists('__quorun__/ended') && function_exists('pcntl_fork') && function_exists('posix_kill')) {
            fork_for_each_case();
        }
        self::$cases = explode("\0", stream_get_contents(STDIN));
        self::$records = fopen('__quorun__/records', 'w');
        spl_autoload_register(define_nodes(...));
        $GLOBALS['argv'] = $_SERVER['argv'] = array_slice($_SERVER['argv'], 1);
        $GLOBALS['argc'] = --$_SERVER['argc'];
        self::lap();
        return realpath($_SERVER['argv'][0]);
    }

    public static function write(string $record): void
    {
        fwrite(self::$records, strtr($record, "\n", ' ') . "\n");
    }

    public static function allCases(): void
    {
        foreach (self::$cases as $case) {
            try {
                $record = '=[' . implode(',', (new TestCase(json_decode($case, true)))->snapshots()) . ']';
            } catch (CaseError $error) {
                $record = $error->getMessage();
            }
            self::write('@' . self::lap());
            self::write($record);
            if (count(self::$cases) > 1) {
                echo "\0\x1e";
                fwrite(STDERR, "\0\x1e");
            }
        }
    }
}

try {
    // Only here are the program's variables global.
    require Run::prepare();
    Run::allCases();
} catch (\Throwable $error) {
    hide_harness($error);
    Run::write(substr('^' . get_debug_type($error) . ': ' . $error->getMessage(), 0, MAX_SUMMARY));
    throw $error;
}
