package server

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"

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

// pathParamPattern matches a wildcard in the path of a route, such as {job}.
var pathParamPattern = regexp.MustCompile(`{(\w+)}`)

// buildOperation returns the OpenAPI description of one route.
func (b *schemaBuilder) buildOperation(method, path string, rt route) jsonObject {
	op := jsonObject{
		"summary":     rt.summary,
		"operationId": operationID(method, path),
		"responses":   b.buildResponses(method, path, rt),
	}
	if rt.need == needNone {
		op["security"] = []jsonObject{} // overrides the default, which requires a token
	} else {
		op["description"] = "Requires the role " + permissions[rt.need].minRole.String() + "."
	}
	op["parameters"] = b.buildParameters(method, path, rt)
	if rt.requestType != nil {
		content := b.buildContent(rt.requestType)
		if example := json.RawMessage(rt.example); json.Valid(example) {
			content["application/json"].(jsonObject)["example"] = example
		}
		op["requestBody"] = jsonObject{"content": content}
	}
	return op
}

// buildParameters describes the route's path parameters, query parameters and request headers.
func (b *schemaBuilder) buildParameters(method, path string, rt route) []jsonObject {
	params := []jsonObject{}
	for _, match := range pathParamPattern.FindAllStringSubmatch(path, -1) {
		params = append(params, jsonObject{
			"name": match[1], "in": "path", "required": true, "schema": jsonObject{"type": "string"},
		})
	}

	for _, name := range slices.Concat(commonParams, rt.params) {
		param := paramDocs[name]
		schema := b.schemaFor(reflect.TypeOf(param.zeroValue))
		if name == "until" || name == "after" { // the schema of their type, api.Time, would also allow null
			schema = jsonObject{"type": "string", "format": "date-time"}
		}
		params = append(params, jsonObject{
			"name": name, "in": "query", "description": param.description, "schema": schema,
		})
	}

	startsRun := method == http.MethodPost && (path == "jobs/{job}/runs" || path == "exec")
	if startsRun {
		params = append(params, headerParam("Idempotency-Key", "repeating a key within 24 hours returns the same run"))
	}
	if rt.supportsLongPoll() {
		params = append(params,
			headerParam("If-None-Match", "the ETag of the previous answer; with wait, waits for a different answer"))
	}
	return params
}

func headerParam(name, description string) jsonObject {
	return jsonObject{"name": name, "in": "header", "schema": jsonObject{"type": "string"}, "description": description}
}

func (rt *route) supportsLongPoll() bool { return slices.Contains(rt.params, "wait") }

// operationID returns the OpenAPI ID of a route. For example, GET jobs/{job}/runs becomes getJobsJobRuns.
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
	status := cmp.Or(successStatuses[method+" "+path], "200")
	content := b.buildContent(rt.responseType)
	success := jsonObject{"description": "done", "content": content}
	out := jsonObject{
		status: success,
		"default": jsonObject{
			"description": "an error",
			"content": jsonObject{
				"application/problem+json": jsonObject{"schema": b.schemaFor(reflect.TypeFor[api.ErrorBody]())},
			},
		},
	}

	// Add what is special about particular routes. out refers to success and content, so changes to them show in out.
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

// buildContent describes a request or response body. v is a value of the Go type that is sent as JSON, or a mediaType
// for any other body.
func (b *schemaBuilder) buildContent(v any) jsonObject {
	if media, ok := v.(mediaType); ok {
		schema := jsonObject{"type": "string"}
		if media == mediaBytes {
			schema["format"] = "binary"
		}
		return jsonObject{string(media): jsonObject{"schema": schema}}
	}
	return jsonObject{"application/json": jsonObject{"schema": b.schemaFor(reflect.TypeOf(v))}}
}
