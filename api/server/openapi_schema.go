package server

import (
	"cmp"
	"encoding/json"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// schemaBuilder builds JSON schemas for Go types, matching how encoding/json encodes them.
type schemaBuilder struct {
	components jsonObject // schemas of the struct types seen so far, by name
}

// schemaFor returns the JSON schema of a Go type. An empty schema allows any value.
func (b *schemaBuilder) schemaFor(t reflect.Type) jsonObject {
	// These types have their own JSON encoding.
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
	textMarshaler := reflect.TypeFor[interface{ MarshalText() ([]byte, error) }]()
	if t.Implements(textMarshaler) {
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
	default: // the API's remaining types are all integers
		return jsonObject{"type": "integer"}
	}
}

// structSchemaRef returns a reference to the schema of a struct type. It builds the schema on first use.
func (b *schemaBuilder) structSchemaRef(t reflect.Type) jsonObject {
	name := schemaName(t)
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
		key = cmp.Or(key, field.Name)

		// A nil *uint64 with a tag option such as omitempty is left out of the JSON, so its value is never null.
		valueType := field.Type
		if valueType == reflect.TypeFor[*uint64]() && options != "" {
			valueType = valueType.Elem()
		}
		schema := b.schemaFor(valueType)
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

// enumValues lists the allowed values of the fields that are enums. Each key is a schema name and a JSON key, joined by
// a dot.
var enumValues = map[string][]string{
	"Run.state":            api.RunStateNames(),
	"Machine.state":        api.TargetStateNames(),
	"Window.scope":         {"all", "group", "job", "machine"},
	"Skip.reason":          skipReasonNames(),
	"Action.kind":          api.ActionKinds(),
	"Run.cause":            api.CauseNames(),
	"Token.role":           {"viewer", "operator", "admin"},
	"OutputPiece.encoding": {"utf-8", "base64"},

	"PlannedManualStart.state": {
		model.StartPlanned, api.StartStarted, model.StartSkipped, model.StartCanceled,
	},
}

var invalidSchemaNameChars = regexp.MustCompile(`[^a-zA-Z0-9.]+`)

// schemaNames keeps the names that generated clients already use, for the types that have been renamed since.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[api.Impact]():       "Cover",
	reflect.TypeFor[api.ErrorBody]():    "Problem",
	reflect.TypeFor[api.ErrorDetail]():  "ProblemDetail",
	reflect.TypeFor[model.Diagnostic](): "saltpeter.Problem",
}

// schemaName returns the name of a struct type's schema in the OpenAPI document.
func schemaName(t reflect.Type) string {
	name := t.Name()
	switch itemType, isPage := strings.CutPrefix(name, "Page["); {
	case schemaNames[t] != "":
		name = schemaNames[t]
	case isPage: // Page[path/to/api.Run] becomes PageOfRun. The closing bracket is removed below.
		name = "PageOf" + itemType[strings.LastIndexByte(itemType, '.')+1:]
	case !strings.HasPrefix(t.PkgPath(), reflect.TypeFor[api.Run]().PkgPath()):
		name = strings.Replace(t.String(), "model.", "saltpeter.", 1) // qualify types from other packages
	case strings.HasSuffix(name, "Body"):
		name = strings.ToLower(name[:1]) + name[1:] // PauseBody becomes pauseBody
	}
	return strings.Trim(invalidSchemaNameChars.ReplaceAllString(name, "."), ".")
}

// addTitlesToAvoidNameClashes prevents duplicate type names in clients that are generated from the OpenAPI document.
func (b *schemaBuilder) addTitlesToAvoidNameClashes() {
	separators := strings.NewReplacer("_", "", ".", "")
	normalize := func(name string) string { return strings.ToLower(separators.Replace(name)) }
	taken := map[string]bool{}
	for name := range b.components {
		taken[normalize(name)] = true
	}

	// Code generators name the type of a map or enum property after its schema and its key. For Run.counts that gives
	// RunCounts, which is also the name of a schema. If the property has a title, they use that instead.
	for name, component := range b.components {
		properties := component.(jsonObject)["properties"].(jsonObject)
		for key, property := range properties {
			schema := property.(jsonObject)
			isMapOrEnum := schema["additionalProperties"] != nil || schema["enum"] != nil
			if isMapOrEnum && taken[normalize(name+key)] {
				schema["title"] = key + " values"
			}
		}
	}
}
