package server

import (
	"encoding/json"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// openapi describes what this node serves, in OpenAPI 3.1.
func (c *call) openapi() error { return c.reply(http.StatusOK, c.s.description()) }

type object = map[string]any

// description is made of the routes, and of the types of what goes in and out.
func (s *Server) description() object {
	k := &schemas{found: object{}}
	paths := object{}
	for path, methods := range resources(s.routes()) {
		item := object{}
		for method, rt := range methods {
			item[strings.ToLower(method)] = k.operation(method, path, rt)
		}
		if !strings.HasPrefix(path, "/") {
			path = "/api/v1/" + path
		}
		paths[path] = item
	}
	return object{
		"openapi": "3.1.0",
		"info": object{"title": "Saltpeter", "version": "1", "license": object{"name": "see LICENSE", "url": "https://github.com/syscollective/saltpeter"},
			"description": "Every node serves the same API. Keys may be added to answers at any time; none is renamed or removed."},
		"servers":  []object{{"url": "/"}},
		"security": []object{{"token": []string{}}},
		"paths":    paths,
		"components": object{
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer", "description": "made by: spctl token create"}},
			"schemas":         k.found,
		},
	}
}

var inBraces = regexp.MustCompile(`{(\w+)}`)

func (k *schemas) operation(method, path string, rt route) object {
	op := object{"summary": rt.does, "operationId": operationID(method, path), "responses": k.responses(method, path, rt)}
	if rt.access == needNothing {
		op["security"] = []object{}
	} else {
		op["description"] = "Requires the role " + rights[rt.access].role.String() + "."
	}
	params := []object{}
	for _, m := range inBraces.FindAllStringSubmatch(path, -1) {
		params = append(params, object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for _, name := range append(slices.Clone(common), rt.params...) {
		p := parameters[name]
		schema := k.of(reflect.TypeOf(p.kind))
		if name == "until" || name == "after" {
			schema = object{"type": "string", "format": "date-time"}
		}
		params = append(params, object{"name": name, "in": "query", "description": p.text, "schema": schema})
	}
	if path == "jobs/{job}/runs" && method == http.MethodPost {
		params = append(params, object{"name": "Idempotency-Key", "in": "header", "schema": object{"type": "string"},
			"description": "repeating a key within 24 hours returns the same run"})
	}
	op["parameters"] = params
	if rt.takes != nil {
		content := k.content(rt.takes)
		if example := json.RawMessage(rt.like); json.Valid(example) {
			content["application/json"].(object)["example"] = example
		}
		op["requestBody"] = object{"content": content}
	}
	return op
}

func operationID(method, path string) string {
	words := regexp.MustCompile(`[^a-zA-Z0-9]+`).Split(strings.ToLower(method)+" "+path, -1)
	id := words[0]
	for _, w := range words[1:] {
		if w != "" {
			id += strings.ToUpper(w[:1]) + w[1:]
		}
	}
	return id
}

// statuses are the answers to success that are not 200.
var statuses = map[string]string{
	"POST jobs/{job}/runs": "201", "POST exec": "201", "POST tokens": "201", "POST runs/{run}/kill": "202", "POST runs/{run}/machines/{machine}/kill": "202",
}

func (k *schemas) responses(method, path string, rt route) object {
	status := "200"
	if other := statuses[method+" "+path]; other != "" {
		status = other
	}
	out := object{
		status:    object{"description": "done", "content": k.content(rt.gives)},
		"default": object{"description": "an error", "content": object{"application/problem+json": object{"schema": k.of(reflect.TypeFor[api.Problem]())}}},
	}
	if path == "search" {
		out[status].(object)["content"].(object)[string(anyEvents)] = object{}
	}
	if strings.HasSuffix(path, "/output") {
		out[status] = object{"description": "done", "content": object{"application/json": object{"schema": k.of(reflect.TypeOf(rt.gives))},
			string(anyBytes): object{}, string(anyEvents): object{}}}
	}
	return out
}

func (k *schemas) content(v any) object {
	if kind, ok := v.(media); ok {
		return object{string(kind): object{}}
	}
	return object{"application/json": object{"schema": k.of(reflect.TypeOf(v))}}
}

// schemas makes JSON schemas of Go types, as encoding/json writes them.
type schemas struct{ found object }

// words are the values of keys that have a fixed set of them, by type and key.
var words = map[string][]string{
	"Run.state": api.RunWords(), "Machine.state": api.MachineWords(), "Window.scope": {"all", "group", "job", "machine"}, "Skip.reason": skipWords(),
	"Action.kind": api.ActionKinds(),
	"Run.cause":   api.CauseWords(), "Token.role": {"viewer", "operator", "admin"}, "OutputPiece.encoding": {"utf-8", "base64"},
}

func (k *schemas) of(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[api.Time]():
		return object{"type": []string{"string", "null"}, "format": "date-time"}
	case reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case reflect.TypeFor[api.Duration]():
		return object{"type": []string{"string", "number"}, "description": `seconds, or text such as "2h"`}
	case reflect.TypeFor[json.RawMessage]():
		return object{}
	}
	if text := reflect.TypeFor[interface{ MarshalText() ([]byte, error) }](); t.Implements(text) {
		return object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return object{"anyOf": []object{k.of(t.Elem()), {"type": "null"}}}
	case reflect.Slice, reflect.Array:
		return object{"type": "array", "items": k.of(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": k.of(t.Elem())}
	case reflect.Struct:
		return k.ofStruct(t)
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	case reflect.Interface:
		return object{}
	default:
		return object{"type": "integer"}
	}
}

var unnamed = regexp.MustCompile(`[^a-zA-Z0-9.]+`)

// ofStruct refers to a type's schema, which it makes when it is first met.
func (k *schemas) ofStruct(t reflect.Type) object {
	name := t.Name()
	if inner, ok := strings.CutPrefix(name, "Page["); ok {
		name = "PageOf" + inner[strings.LastIndexByte(inner, '.')+1:]
	} else if !strings.HasPrefix(t.PkgPath(), reflect.TypeFor[api.Run]().PkgPath()) {
		name = t.String() // of another package
	}
	switch { // as generated clients know them
	case t == reflect.TypeFor[api.Impact]():
		name = "Cover"
	case strings.HasSuffix(name, "Body"):
		name = strings.ToLower(name[:1]) + name[1:]
	}
	name = strings.Trim(unnamed.ReplaceAllString(name, "."), ".")
	ref := object{"$ref": "#/components/schemas/" + name}
	if _, known := k.found[name]; known {
		return ref
	}
	k.found[name] = nil // for types that hold themselves
	properties, required := object{}, []string{}
	for _, f := range reflect.VisibleFields(t) {
		key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || !f.IsExported() || key == "-" {
			continue
		}
		if key == "" {
			key = f.Name
		}
		if f.Type == reflect.TypeFor[*uint64]() && options != "" { // left out, it is never null
			f.Type = f.Type.Elem()
		}
		schema := k.of(f.Type)
		if set := words[name+"."+key]; set != nil {
			schema["enum"] = set
		}
		properties[key] = schema
		if !strings.Contains(options, "omit") {
			required = append(required, key)
		}
	}
	if t.Implements(reflect.TypeFor[json.Marshaler]()) {
		required = []string{} // it writes what belongs to the case
	}
	slices.Sort(required)
	k.found[name] = object{"type": "object", "properties": properties, "required": required}
	return ref
}
