package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"runtime"
	"time"
)

// Serves the image `sidecar:1` to clients that log in as `user` with this password. The image runs this program, and only waits.
func serveRegistry(address, password string) error {
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	layer := new(bytes.Buffer)
	files := tar.NewWriter(layer)
	if err := add(files, "sidecar", 0o755, program); err != nil {
		return err
	}
	if err := files.Close(); err != nil {
		return err
	}
	contents := map[string][]byte{}
	describe := func(mediaType string, content []byte) map[string]any {
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256(content))
		contents[digest] = content
		return map[string]any{"mediaType": "application/vnd.oci.image." + mediaType, "digest": digest, "size": len(content)}
	}
	described := describe("layer.v1.tar", layer.Bytes())
	config, err := json.Marshal(map[string]any{
		"architecture": runtime.GOARCH,
		"os":           "linux",
		"config":       map[string]any{"Entrypoint": []string{"/sidecar", "pause"}},
		"rootfs":       map[string]any{"type": "layers", "diff_ids": []any{described["digest"]}},
	})
	if err != nil {
		return err
	}
	manifest, err := json.Marshal(map[string]any{"schemaVersion": 2, "config": describe("config.v1+json", config), "layers": []any{described}})
	if err != nil {
		return err
	}
	contents["1"] = manifest
	manifestType := describe("manifest.v1+json", manifest)["mediaType"]
	return http.ListenAndServe(address, http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		content, found := contents[path.Base(request.URL.Path)]
		if user, given, _ := request.BasicAuth(); user != "user" || given != password {
			answer.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
			answer.WriteHeader(http.StatusUnauthorized)
		} else if !found {
			answer.WriteHeader(http.StatusNotFound)
		} else {
			answer.Header().Set("Content-Type", fmt.Sprint(manifestType))
			http.ServeContent(answer, request, "", time.Time{}, bytes.NewReader(content))
		}
	}))
}
