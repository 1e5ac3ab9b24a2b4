// Calls a function of a Go program for each test case. `judging::calls` in the executor describes the protocol.
//
// It shares a file with the program, so all its names have a prefix.
package main

import (
	qjson "encoding/json"
	qfmt "fmt"
	qreflect "reflect"
	qstrings "strings"
)

// quorunUntyped converts a parsed value for a parameter of the type any: whole numbers become int.
func quorunUntyped(value any) any {
	switch value := value.(type) {
	case qjson.Number:
		if whole, err := value.Int64(); err == nil {
			return int(whole)
		}
		number, _ := value.Float64()
		return number
	case []any:
		for n, item := range value {
			value[n] = quorunUntyped(item)
		}
	case map[string]any:
		for key, item := range value {
			value[key] = quorunUntyped(item)
		}
	}
	return value
}

// quorunLinks returns the names of the links if a type points to a ListNode or a TreeNode.
func quorunLinks(pointer qreflect.Type) []string {
	if pointer.Kind() != qreflect.Pointer || pointer.Elem().Kind() != qreflect.Struct {
		return nil
	}
	if _, hasValue := pointer.Elem().FieldByName("Val"); !hasValue {
		return nil
	}
	return map[string][]string{"ListNode": {"Next"}, "TreeNode": {"Left", "Right"}}[pointer.Elem().Name()]
}

// quorunLink stores a list from its values, or a tree from its levels, in which null is a missing child.
func quorunLink(to qreflect.Value, values []any) bool {
	places := []qreflect.Value{to}
	for n, value := range values {
		if value == nil {
			continue
		}
		node := qreflect.New(to.Type().Elem())
		if n >= len(places) || !quorunSet(node.Elem().FieldByName("Val"), value) {
			return false
		}
		places[n].Set(node)
		for _, link := range quorunLinks(to.Type()) {
			places = append(places, node.Elem().FieldByName(link))
		}
	}
	return true
}

// quorunUnlink does the reverse of quorunLink.
func quorunUnlink(root qreflect.Value) any {
	links := quorunLinks(root.Type())
	values := []any{}
	length := 0
	for nodes := []qreflect.Value{root}; len(nodes) > 0; nodes = nodes[1:] {
		values = append(values, nil)
		if nodes[0].IsNil() {
			continue
		}
		if length = len(values); length > 2_000_000 {
			return qjson.Number("its nodes form a cycle, or are too many")
		}
		values[length-1] = nodes[0].Elem().FieldByName("Val").Interface()
		for _, link := range links {
			nodes = append(nodes, nodes[0].Elem().FieldByName(link))
		}
	}
	return values[:length]
}

// quorunSet stores a parsed value in a variable, and reports whether it fits.
func quorunSet(to qreflect.Value, value any) bool {
	kind := to.Kind()
	if value == nil {
		return kind == qreflect.Pointer || kind == qreflect.Interface || kind == qreflect.Slice || kind == qreflect.Map
	}
	text, isText := value.(string)
	items, isList := value.([]any)
	number, isNumber := value.(qjson.Number)
	switch to.Interface().(type) {
	case nil, []any, map[string]any:
		untyped := qreflect.ValueOf(quorunUntyped(value))
		if !untyped.Type().AssignableTo(to.Type()) {
			return false
		}
		to.Set(untyped)
		return true
	}
	switch {
	case isList && quorunLinks(to.Type()) != nil:
		return quorunLink(to, items)
	case isNumber && to.CanInt():
		whole, err := number.Int64()
		to.SetInt(whole)
		return err == nil && to.Int() == whole
	case isText && kind == qreflect.Uint8 && len(text) == 1:
		to.SetUint(uint64(text[0]))
	case isText && kind == qreflect.Int32 && len([]rune(text)) == 1:
		to.SetInt(int64([]rune(text)[0]))
	case isText && qreflect.TypeOf(text).ConvertibleTo(to.Type()):
		to.Set(qreflect.ValueOf(text).Convert(to.Type()))
	case isList && (kind == qreflect.Slice || kind == qreflect.Array):
		if kind == qreflect.Slice {
			to.Set(qreflect.MakeSlice(to.Type(), len(items), len(items)))
		}
		for n, item := range items {
			if to.Len() != len(items) || !quorunSet(to.Index(n), item) {
				return false
			}
		}
	default:
		encoded, _ := qjson.Marshal(value)
		return qjson.Unmarshal(encoded, to.Addr().Interface()) == nil
	}
	return true
}

// quorunPlain prepares a result for JSON: a nil slice or map is an empty one, and a byte is a character.
func quorunPlain(value qreflect.Value, depth int) any {
	switch kind := value.Kind(); {
	case kind == qreflect.Invalid:
		return nil
	case depth > 1000:
		// The encoder reports a cycle.
	case kind == qreflect.Interface:
		return quorunPlain(value.Elem(), depth)
	case quorunLinks(value.Type()) != nil:
		return quorunUnlink(value)
	case kind == qreflect.Uint8:
		return string(rune(value.Uint()))
	case kind == qreflect.Slice || kind == qreflect.Array:
		items := make([]any, value.Len())
		for n := range items {
			items[n] = quorunPlain(value.Index(n), depth+1)
		}
		return items
	case kind == qreflect.Map:
		entries := map[string]any{}
		for entry := value.MapRange(); entry.Next(); {
			entries[qfmt.Sprint(quorunPlain(entry.Key(), depth+1))] = quorunPlain(entry.Value(), depth+1)
		}
		return entries
	}
	return value.Interface()
}

// quorunCall calls a function, and returns the record.
func quorunCall(name string, function qreflect.Value, text string) string {
	if function.Kind() != qreflect.Func {
		return "?the program has no function " + name
	}
	var given []any
	decoder := qjson.NewDecoder(qstrings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&given); err != nil {
		panic(err)
	}
	signature := function.Type()
	call := function.Call
	if fixed := signature.NumIn() - 1; signature.IsVariadic() && len(given) >= fixed {
		call, given = function.CallSlice, append(given[:fixed:fixed], given[fixed:])
	}
	if signature.NumIn() != len(given) {
		return qfmt.Sprintf("?it takes %d arguments, and the test has %d", signature.NumIn(), len(given))
	}
	arguments := make([]qreflect.Value, len(given))
	for n := range arguments {
		if arguments[n] = qreflect.New(signature.In(n)).Elem(); !quorunSet(arguments[n], given[n]) {
			return qfmt.Sprint("?an argument does not fit the type ", signature.In(n))
		}
	}
	var results []any
	for _, result := range call(arguments) {
		if result.Type().String() != "error" {
			results = append(results, quorunPlain(result, 0))
		} else if !result.IsNil() {
			panic(result.Interface())
		}
	}
	var value any = results
	if len(results) == 1 {
		value = results[0]
	}
	encoded, err := qjson.Marshal(value)
	if err != nil {
		return "!" + err.Error()
	}
	return "=" + string(encoded)
}

func quorunRun(name string, function func() any) {
	quorunEachCase(func(arguments string) string { return quorunCall(name, qreflect.ValueOf(function()), arguments) })
}
