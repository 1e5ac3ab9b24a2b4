// Makes the calls of a signature in Go. The module `signature` of the crate `languages` describes the protocol.
//
// It shares a file with the program, so all its names have a prefix. It avoids built-in names that programs define, such as `min`.
package main

import (
	quorunReflect "reflect"
	quorunStrconv "strconv"
	quorunStrings "strings"
)

// quorunTable has the nodes of one kind.
type quorunTable struct {
	pointer quorunReflect.Type
	// fields returns pointers to the value and the links of a node.
	fields func(node interface{}) []interface{}
	// The nodes of the input and of the current snapshot, and the row of each.
	given, listed []interface{}
	origins, rows map[interface{}]int
}

func quorunNodes[Node interface{}](fields func(*Node) []interface{}) *quorunTable {
	return &quorunTable{
		pointer: quorunReflect.TypeOf((*Node)(nil)),
		fields:  func(node interface{}) []interface{} { return fields(node.(*Node)) },
	}
}

// quorunMethod is a function, a constructor or a method.
type quorunMethod struct {
	declaration string
	// The program's function. That of a method takes the object first.
	function interface{}
	// A function with the types of the signature, including the parameters that are not passed.
	model interface{}
	// Indexes of parameters. There is at most one observed.
	passed, observed []int
}

// quorunCase is the state of a case.
type quorunCase struct {
	input string
	// Each value in the record is followed by a comma.
	record []byte
	items  int
	tables []*quorunTable
	// The receiver of the methods, if there is one.
	object []quorunReflect.Value
}

// take skips a separator, and then a word if it follows.
func (c *quorunCase) take(word string) (found bool) {
	if c.input[0] == ',' || c.input[0] == ':' {
		c.input = c.input[1:]
	}
	c.input, found = quorunStrings.CutPrefix(c.input, word)
	return found
}

// word reads a string, or the text of a number or a constant.
func (c *quorunCase) word() string {
	c.take("")
	if c.input[0] == '"' {
		quoted, _ := quorunStrconv.QuotedPrefix(c.input)
		c.input = c.input[len(quoted):]
		text, _ := quorunStrconv.Unquote(quoted)
		return text
	}
	word := c.input[:quorunStrings.IndexAny(c.input, ",]}")]
	c.input = c.input[len(word):]
	return word
}

func (c *quorunCase) integer() int64 {
	number, _ := quorunStrconv.ParseInt(c.word(), 10, 64)
	return number
}

func (c *quorunCase) table(pointer quorunReflect.Type) *quorunTable {
	for _, table := range c.tables {
		if table.pointer == pointer {
			return table
		}
	}
	return nil
}

// node returns the node of a row of the input, which may be yet to come.
func (table *quorunTable) node(row int) interface{} {
	for len(table.given) <= row {
		node := quorunReflect.New(table.pointer.Elem()).Interface()
		table.origins[node] = len(table.given)
		table.given = append(table.given, node)
	}
	return table.given[row]
}

func (c *quorunCase) readTable(table *quorunTable) {
	table.given = nil
	table.origins = map[interface{}]int{}
	c.take("[")
	for row := 0; c.take("["); row++ {
		for _, field := range table.fields(table.node(row)) {
			c.readInto(quorunReflect.ValueOf(field).Elem())
		}
		c.take("]")
	}
	c.take("]")
}

func (c *quorunCase) read(kind quorunReflect.Type) quorunReflect.Value {
	value := quorunReflect.New(kind).Elem()
	c.readInto(value)
	return value
}

func (c *quorunCase) readInto(to quorunReflect.Value) {
	switch kind := to.Type(); to.Kind() {
	case quorunReflect.Bool:
		to.SetBool(c.word() == "true")
	case quorunReflect.Uint8:
		to.SetUint(uint64(c.word()[0]))
	case quorunReflect.String:
		to.SetString(c.word())
	case quorunReflect.Float64:
		number, _ := quorunStrconv.ParseFloat(c.word(), 64)
		to.SetFloat(number)
	case quorunReflect.Slice:
		to.Set(quorunReflect.MakeSlice(kind, 0, 0))
		for c.take("["); !c.take("]"); {
			to.Grow(1)
			to.SetLen(to.Len() + 1)
			c.readInto(to.Index(to.Len() - 1))
		}
		to.SetCap(to.Len())
	case quorunReflect.Map:
		to.Set(quorunReflect.MakeMap(kind))
		for c.take("{"); !c.take("}"); {
			to.SetMapIndex(c.read(kind.Key()), c.read(kind.Elem()))
		}
	case quorunReflect.Pointer:
		if table := c.table(kind); table != nil {
			if row := int(c.integer()); row >= 0 {
				to.Set(quorunReflect.ValueOf(table.node(row)))
			}
		} else if !c.take("null") {
			to.Set(c.read(kind.Elem()).Addr())
		}
	default:
		to.SetInt(c.integer())
	}
}

func (c *quorunCase) put(text string) {
	if len(c.record)+len(text) > 64<<20 {
		panic(quorunFailure("!it is larger than 64 MiB"))
	}
	c.record = append(c.record, text...)
}

// close appends a text in the place of the last value's comma.
func (c *quorunCase) close(text string) {
	if last := len(c.record) - 1; c.record[last] == ',' {
		c.record = c.record[:last]
	}
	c.put(text)
}

func (c *quorunCase) count(items int) {
	if c.items += items; c.items > 2_000_000 {
		panic(quorunFailure("!it has more than 2,000,000 items"))
	}
}

func (c *quorunCase) writeInteger(number int64) {
	c.record = append(quorunStrconv.AppendInt(c.record, number, 10), ',')
}

func (c *quorunCase) writeText(text string) {
	c.put(`"`)
	written := 0
	for n := 0; n < len(text); n++ {
		if text[n] < ' ' || text[n] == '"' || text[n] == '\\' {
			c.put(text[written:n] + `\u` + quorunStrconv.FormatInt(0x10000+int64(text[n]), 16)[1:])
			written = n + 1
		}
	}
	c.put(text[written:])
	c.put(`",`)
}

// row returns the row of a node in the snapshot, to which it adds the node if necessary.
func (table *quorunTable) row(node quorunReflect.Value) int {
	if node.IsNil() {
		return -1
	}
	row, isListed := table.rows[node.Interface()]
	if !isListed {
		row = len(table.listed)
		table.rows[node.Interface()] = row
		table.listed = append(table.listed, node.Interface())
	}
	return row
}

func (c *quorunCase) write(value quorunReflect.Value) {
	switch value.Kind() {
	case quorunReflect.Invalid:
		c.put("null,")
	case quorunReflect.Bool:
		c.put(quorunStrconv.FormatBool(value.Bool()) + ",")
	case quorunReflect.Uint8:
		c.writeText(string(rune(value.Uint())))
	case quorunReflect.Uint, quorunReflect.Uint32, quorunReflect.Uint64:
		c.put(quorunStrconv.FormatUint(value.Uint(), 10) + ",")
	case quorunReflect.String:
		c.writeText(value.String())
	case quorunReflect.Float64:
		if value.Float()*0 != 0 {
			panic(quorunFailure("!a number that is not finite"))
		}
		c.put(quorunStrconv.FormatFloat(value.Float(), 'g', -1, 64) + ",")
	case quorunReflect.Slice:
		c.count(value.Len())
		c.put("[")
		for n := 0; n < value.Len(); n++ {
			c.write(value.Index(n))
		}
		c.close("],")
	case quorunReflect.Map:
		c.count(value.Len())
		c.put("{")
		for _, key := range value.MapKeys() {
			if key.CanInt() {
				c.writeText(quorunStrconv.FormatInt(key.Int(), 10))
			} else {
				c.write(key)
			}
			c.close(":")
			c.write(value.MapIndex(key))
		}
		c.close("},")
	case quorunReflect.Pointer:
		if table := c.table(value.Type()); table != nil {
			c.writeInteger(int64(table.row(value)))
		} else {
			c.write(value.Elem())
		}
	default:
		c.writeInteger(value.Int())
	}
}

func (c *quorunCase) writeTable(table *quorunTable) {
	c.put("[")
	for row := 0; row < len(table.listed); row++ {
		origin, isGiven := table.origins[table.listed[row]]
		if !isGiven {
			origin = -1
		}
		c.count(1)
		c.put("[")
		c.writeInteger(int64(origin))
		for _, field := range table.fields(table.listed[row]) {
			c.write(quorunReflect.ValueOf(field).Elem())
		}
		c.close("],")
	}
	c.close("],")
}

func (c *quorunCase) snapshot(values ...quorunReflect.Value) {
	for _, table := range c.tables {
		table.listed = nil
		table.rows = map[interface{}]int{}
	}
	c.put("[")
	for _, value := range values {
		c.write(value)
	}
	for _, table := range c.tables {
		c.writeTable(table)
	}
	c.close("],")
}

// quorunFits reports whether a program may declare this type. Older problems have other integers, such as uint32.
func quorunFits(declared, expected quorunReflect.Type) bool {
	switch declared.Kind() {
	case quorunReflect.Int, quorunReflect.Int32, quorunReflect.Int64, quorunReflect.Uint, quorunReflect.Uint32, quorunReflect.Uint64:
		return expected.Kind() == quorunReflect.Int || expected.Kind() == quorunReflect.Int64
	}
	isNewObject := expected.Kind() == quorunReflect.Struct && declared == quorunReflect.PointerTo(expected)
	return isNewObject || declared.AssignableTo(expected)
}

func (c *quorunCase) arguments(method *quorunMethod) (arguments []quorunReflect.Value) {
	model := quorunReflect.TypeOf(method.model)
	for n := 0; n < model.NumIn(); n++ {
		arguments = append(arguments, c.read(model.In(n)))
	}
	return arguments
}

// quorunInvoke calls the program, and returns the result, which is invalid if there is none.
func quorunInvoke(c *quorunCase, method *quorunMethod, arguments ...quorunReflect.Value) quorunReflect.Value {
	declared := quorunReflect.TypeOf(method.function)
	model := quorunReflect.TypeOf(method.model)
	require := func(fits bool) {
		if !fits {
			panic(quorunFailure("?the program should define " + method.declaration))
		}
	}
	require(declared.Kind() == quorunReflect.Func && !declared.IsVariadic())
	require(declared.NumIn() == len(c.object)+len(method.passed))
	require(model.NumOut() == 0 || declared.NumOut() == 1 && quorunFits(declared.Out(0), model.Out(0)))

	passed := append([]quorunReflect.Value{}, c.object...)
	for _, n := range method.passed {
		kind := declared.In(len(passed))
		require(quorunFits(kind, model.In(n)))
		passed = append(passed, arguments[n].Convert(kind))
	}
	if results := quorunReflect.ValueOf(method.function).Call(passed); model.NumOut() > 0 {
		return results[0]
	}
	return quorunReflect.Value{}
}

func (c *quorunCase) construct(constructor *quorunMethod) {
	object := quorunInvoke(c, constructor, c.arguments(constructor)...)
	if object.Kind() != quorunReflect.Pointer {
		pointer := quorunReflect.New(object.Type())
		pointer.Elem().Set(object)
		object = pointer
	}
	c.object = []quorunReflect.Value{object}
}

// The shapes of a signature. The first method of a class and of a round trip is the constructor.

func quorunFunction(c *quorunCase, methods []*quorunMethod) {
	arguments := c.arguments(methods[0])
	values := []quorunReflect.Value{quorunInvoke(c, methods[0], arguments...)}
	for _, n := range methods[0].observed {
		values = append(values, arguments[n])
	}
	c.snapshot(values...)
}

func quorunClass(c *quorunCase, methods []*quorunMethod) {
	c.construct(methods[0])
	for c.take("["); c.take("["); c.take("]") {
		method := methods[1+c.integer()]
		c.snapshot(quorunInvoke(c, method, c.arguments(method)...))
	}
}

func quorunRoundTrip(c *quorunCase, methods []*quorunMethod) {
	c.construct(methods[0])
	encoded := quorunInvoke(c, methods[1], c.arguments(methods[1])...)
	c.snapshot(quorunInvoke(c, methods[2], encoded))
}

func quorunRun(shape func(*quorunCase, []*quorunMethod), tables []*quorunTable, methods []*quorunMethod) {
	quorunEachCase(func(input string) string {
		c := &quorunCase{input: input[1:], record: []byte("=["), tables: tables}
		for _, table := range tables {
			c.readTable(table)
		}
		shape(c, methods)
		c.close("]")
		return string(c.record)
	})
}
