package server

import (
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// getOpenAPI responds with the OpenAPI 3.1 description of the routes that this node serves.
func (c *apiCall) getOpenAPI() error { return c.respond(http.StatusOK, c.srv.openAPIDocument()) }

type jsonObject = map[string]any

// openAPIDocument builds the OpenAPI document from the routes and their request and response types.
func (s *Server) openAPIDocument() jsonObject {
	builder := &schemaBuilder{components: jsonObject{}}
	paths := jsonObject{}
	for path, methods := range groupRoutesByPath(s.routes()) {
		item := jsonObject{}
		for method, rt := range methods {
			item[strings.ToLower(method)] = builder.buildOperation(method, path, rt)
		}
		if !strings.HasPrefix(path, "/") {
			path = "/api/v1/" + path
		}
		paths[path] = item
	}
	builder.addTitlesToAvoidNameClashes()
	return jsonObject{
		"openapi": "3.1.0",
		"info": jsonObject{
			"title":   "Saltpeter",
			"version": "1",
			"license": jsonObject{"name": "see LICENSE", "url": "https://github.com/syscollective/saltpeter"},
			"description": "Every node serves the same API. Keys may be added to answers at any time; " +
				"none is renamed or removed.",
		},
		"servers":  []jsonObject{{"url": "/"}},
		"security": []jsonObject{{"token": []string{}}},
		"paths":    paths,
		"components": jsonObject{
			"securitySchemes": jsonObject{
				"token": jsonObject{"type": "http", "scheme": "bearer", "description": "made by: spctl token create"},
			},
			"schemas": builder.components,
		},
	}
}

var pathParamPattern = regexp.MustCompile(`{(\w+)}`)

func (b *schemaBuilder) buildOperation(method, path string, rt route) jsonObject {
	op := jsonObject{
		"summary":     rt.summary,
		"operationId": operationID(method, path),
		"responses":   b.buildResponses(method, path, rt),
	}
	if rt.need == needNone {
		op["security"] = []jsonObject{}
	} else {
		op["description"] = "Requires the role " + permissions[rt.need].minRole.String() + "."
	}
	params := []jsonObject{}
	for _, match := range pathParamPattern.FindAllStringSubmatch(path, -1) {
		params = append(params, jsonObject{
			"name": match[1], "in": "path", "required": true, "schema": jsonObject{"type": "string"},
		})
	}
	for _, name := range append(slices.Clone(commonParams), rt.params...) {
		param := paramDocs[name]
		schema := b.schemaFor(reflect.TypeOf(param.zeroValue))
		if name == "until" || name == "after" {
			schema = jsonObject{"type": "string", "format": "date-time"}
		}
		params = append(params, jsonObject{
			"name": name, "in": "query", "description": param.description, "schema": schema,
		})
	}
	if (path == "jobs/{job}/runs" || path == "exec") && method == http.MethodPost {
		params = append(params, headerParam("Idempotency-Key", "repeating a key within 24 hours returns the same run"))
	}
	if rt.supportsLongPoll() {
		params = append(params,
			headerParam("If-None-Match", "the ETag of the previous answer; with wait, waits for a different answer"))
	}
	op["parameters"] = params
	if rt.requestType != nil {
		content := b.buildContent(rt.requestType)
		if example := json.RawMessage(rt.example); json.Valid(example) {
			content["application/json"].(jsonObject)["example"] = example
		}
		op["requestBody"] = jsonObject{"content": content}
	}
	return op
}

func headerParam(name, description string) jsonObject {
	return jsonObject{"name": name, "in": "header", "schema": jsonObject{"type": "string"}, "description": description}
}

func (rt *route) supportsLongPoll() bool { return slices.Contains(rt.params, "wait") }

func operationID(method, path string) string {
	words := regexp.MustCompile(`[^a-zA-Z0-9]+`).Split(strings.ToLower(method)+" "+path, -1)
	id := words[0]
	for _, word := range words[1:] {
		if word != "" {
			id += strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return id
}

// successStatuses holds the success status of each route that does not respond with 200.
var successStatuses = map[string]string{
	"POST jobs/{job}/runs": "201",
	"POST exec":            "201",
	"POST tokens":          "201",
	"POST runs/{run}/kill": "202",
	"POST runs/{run}/machines/{machine}/kill": "202",
}

func (b *schemaBuilder) buildResponses(method, path string, rt route) jsonObject {
	status := "200"
	if other := successStatuses[method+" "+path]; other != "" {
		status = other
	}
	content := b.buildContent(rt.responseType)
	success := jsonObject{"description": "done", "content": content}
	out := jsonObject{
		status: success,
		"default": jsonObject{
			"description": "an error",
			"content": jsonObject{
				"application/problem+json": jsonObject{"schema": b.schemaFor(reflect.TypeFor[api.Problem]())},
			},
		},
	}
	if path == "jobs/{job}/runs" && method == http.MethodPost {
		out["202"] = jsonObject{"description": "planned", "content": b.buildContent(api.StartAccepted{})}
	}
	if rt.supportsLongPoll() {
		headers := jsonObject{"ETag": jsonObject{
			"description": "identifies this answer, for If-None-Match", "schema": jsonObject{"type": "string"},
		}}
		success["headers"] = headers
		out["304"] = jsonObject{"description": "the answer still has the ETag in If-None-Match", "headers": headers}
	}
	if path == "search" {
		maps.Copy(content, b.buildContent(mediaEvents))
	}
	if strings.HasSuffix(path, "/output") {
		maps.Copy(content, b.buildContent(mediaBytes))
		maps.Copy(content, b.buildContent(mediaEvents))
	}
	return out
}

func (b *schemaBuilder) buildContent(v any) jsonObject {
	if mediaType, ok := v.(mediaType); ok {
		schema := jsonObject{"type": "string"}
		if mediaType == mediaBytes {
			schema["format"] = "binary"
		}
		return jsonObject{string(mediaType): jsonObject{"schema": schema}}
	}
	return jsonObject{"application/json": jsonObject{"schema": b.schemaFor(reflect.TypeOf(v))}}
}

// schemaBuilder builds JSON schemas for Go types, matching how encoding/json encodes them.
type schemaBuilder struct{ components jsonObject }

// addTitlesToAvoidNameClashes prevents duplicate type names in clients that are generated from the OpenAPI document. A
// code generator names the type of a map or enum property by joining the schema's name and the property's name. For
// Run.counts that gives RunCounts, which is already a schema. Each such property gets a title, which the generator uses
// instead.
func (b *schemaBuilder) addTitlesToAvoidNameClashes() {
	separators := strings.NewReplacer("_", "", ".", "")
	normalize := func(name string) string { return strings.ToLower(separators.Replace(name)) }
	taken := map[string]bool{}
	for name := range b.components {
		taken[normalize(name)] = true
	}
	for name, component := range b.components {
		for key, property := range component.(jsonObject)["properties"].(jsonObject) {
			schema := property.(jsonObject)
			if taken[normalize(name+key)] && (schema["additionalProperties"] != nil || schema["enum"] != nil) {
				schema["title"] = key + " values"
			}
		}
	}
}

// enumValues holds the allowed values of enumerated fields, indexed by "Type.json_key".
var enumValues = map[string][]string{
	"Run.state":            api.RunWords(),
	"Machine.state":        api.MachineWords(),
	"Window.scope":         {"all", "group", "job", "machine"},
	"Skip.reason":          skipReasonNames(),
	"Action.kind":          api.ActionKinds(),
	"Run.cause":            api.CauseWords(),
	"Token.role":           {"viewer", "operator", "admin"},
	"OutputPiece.encoding": {"utf-8", "base64"},

	"PlannedManualStart.state": {
		saltpeter.StartPlanned, api.StartStarted, saltpeter.StartSkipped, saltpeter.StartCanceled,
	},
}

func (b *schemaBuilder) schemaFor(t reflect.Type) jsonObject {
	switch t {
	case reflect.TypeFor[api.Time]():
		return jsonObject{"type": []string{"string", "null"}, "format": "date-time"}
	case reflect.TypeFor[time.Time]():
		return jsonObject{"type": "string", "format": "date-time"}
	case reflect.TypeFor[api.Duration]():
		return jsonObject{"type": []string{"string", "number"}, "description": `seconds, or text such as "2h"`}
	case reflect.TypeFor[json.RawMessage]():
		return jsonObject{}
	}
	if textMarshaler := reflect.TypeFor[interface{ MarshalText() ([]byte, error) }](); t.Implements(textMarshaler) {
		return jsonObject{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return jsonObject{"anyOf": []jsonObject{b.schemaFor(t.Elem()), {"type": "null"}}}
	case reflect.Slice, reflect.Array:
		return jsonObject{"type": "array", "items": b.schemaFor(t.Elem())}
	case reflect.Map:
		return jsonObject{"type": "object", "additionalProperties": b.schemaFor(t.Elem())}
	case reflect.Struct:
		return b.structSchemaRef(t)
	case reflect.String:
		return jsonObject{"type": "string"}
	case reflect.Bool:
		return jsonObject{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return jsonObject{"type": "number"}
	case reflect.Interface:
		return jsonObject{}
	default:
		return jsonObject{"type": "integer"}
	}
}

var invalidSchemaNameChars = regexp.MustCompile(`[^a-zA-Z0-9.]+`)

// structSchemaRef returns a reference to the schema of a struct type. It builds the schema on first use.
func (b *schemaBuilder) structSchemaRef(t reflect.Type) jsonObject {
	name := t.Name()
	if inner, ok := strings.CutPrefix(name, "Page["); ok {
		name = "PageOf" + inner[strings.LastIndexByte(inner, '.')+1:]
	} else if !strings.HasPrefix(t.PkgPath(), reflect.TypeFor[api.Run]().PkgPath()) {
		name = t.String() // qualify types from other packages
	}
	// Keep the schema names that generated clients already use.
	switch {
	case t == reflect.TypeFor[api.Impact]():
		name = "Cover"
	case strings.HasSuffix(name, "Body"):
		name = strings.ToLower(name[:1]) + name[1:]
	}
	name = strings.Trim(invalidSchemaNameChars.ReplaceAllString(name, "."), ".")
	ref := jsonObject{"$ref": "#/components/schemas/" + name}
	if _, known := b.components[name]; known {
		return ref
	}
	b.components[name] = nil // placeholder that stops the recursion for recursive types
	properties := jsonObject{}
	required := []string{}
	for _, field := range reflect.VisibleFields(t) {
		key, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous || !field.IsExported() || key == "-" {
			continue
		}
		if key == "" {
			key = field.Name
		}
		// A nil pointer is omitted, so the value is never null.
		if field.Type == reflect.TypeFor[*uint64]() && options != "" {
			field.Type = field.Type.Elem()
		}
		schema := b.schemaFor(field.Type)
		if values := enumValues[name+"."+key]; values != nil {
			schema["enum"] = values
		}
		properties[key] = schema
		if !strings.Contains(options, "omit") {
			required = append(required, key)
		}
	}
	if t.Implements(reflect.TypeFor[json.Marshaler]()) {
		required = []string{} // a custom marshaler writes only the keys that apply
	}
	slices.Sort(required)
	b.components[name] = jsonObject{"type": "object", "properties": properties, "required": required}
	return ref
}
