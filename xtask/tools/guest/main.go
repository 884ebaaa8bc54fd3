// The program that runs in the pods of tests. The program also creates the images of these pods, because tests use no public registry.
//
//	guest pause ...           waits for a signal; further arguments are ignored
//	guest keep FILE ...       acts as a database: appends a row to a log every second
//	guest serve ADDRESS FILE  serves a log over HTTP/1.1 and HTTP/2: GET reads the log, POST appends to it, /echo is a WebSocket
//	guest append FILE TEXT    appends a line to a file
//	guest image               writes an archive with this program's images to standard output
//	guest image-of NAME VARIABLE PATH=FILE...  writes an archive with an image that contains these files of this machine
//	guest image-running NAME FILE  writes an archive with an image that runs this static program as an unprivileged user
//	guest registry ADDRESS PASSWORD  serves a private image
package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		os.Exit(1)
	}
}

func run(arguments []string) error {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGTERM, syscall.SIGINT)
	switch {
	case len(arguments) >= 1 && arguments[0] == "pause":
		<-ended
		return nil
	case len(arguments) == 1 && arguments[0] == "image":
		return writeImages(os.Stdout)
	case len(arguments) >= 4 && arguments[0] == "image-of":
		return writeImageOf(os.Stdout, arguments[1], arguments[2], arguments[3:])
	case len(arguments) == 3 && arguments[0] == "image-running":
		return writeImageRunning(os.Stdout, arguments[1], arguments[2])
	case len(arguments) == 3 && arguments[0] == "registry":
		signal.Stop(ended)
		return serveRegistry(arguments[1], arguments[2])
	case len(arguments) >= 2 && arguments[0] == "keep":
		return keep(arguments[1], ended)
	case len(arguments) == 3 && arguments[0] == "append":
		return appendLine(arguments[1], arguments[2])
	case len(arguments) == 3 && arguments[0] == "serve":
		return serve(arguments[1], arguments[2], ended)
	}
	return errors.New("unknown command; the commands are pause, keep, serve, append, image, image-of, image-running and registry")
}

// Appends a line to an existing file.
func appendLine(path, text string) error {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text + "\n")
	return errors.Join(err, file.Close())
}

// Opens a log and returns a function that appends to the log. Each append is synced before that function returns.
func openLog(path string) (func(text []byte) error, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	return func(text []byte) error {
		if _, err := file.Write(text); err != nil {
			return err
		}
		return file.Sync()
	}, nil
}

// Appends a row every second until a signal arrives. The first line is `started`, the last line is `stopped`.
func keep(path string, ended <-chan os.Signal) error {
	write, err := openLog(path)
	if err != nil {
		return err
	}
	if err := write([]byte("started\n")); err != nil {
		return err
	}
	seconds := time.NewTicker(time.Second)
	for row := 1; ; row++ {
		select {
		case <-seconds.C:
			if err := write(fmt.Appendf(nil, "row %d\n", row)); err != nil {
				return err
			}
		case <-ended:
			return write([]byte("stopped\n"))
		}
	}
}

// Serves the log until a signal arrives. The first line is `started`, the last line is `stopped`.
func serve(address, path string, ended <-chan os.Signal) error {
	write, err := openLog(path)
	if err != nil {
		return err
	}
	if err := write([]byte("started\n")); err != nil {
		return err
	}
	http.HandleFunc("GET /", func(answer http.ResponseWriter, request *http.Request) { http.ServeFile(answer, request, path) })
	http.HandleFunc("POST /", func(answer http.ResponseWriter, request *http.Request) {
		text, err := io.ReadAll(request.Body)
		if err == nil {
			err = write(text)
		}
		if err != nil {
			http.Error(answer, err.Error(), http.StatusInternalServerError)
		}
	})
	http.HandleFunc("GET /echo", echo)
	server := http.Server{Addr: address, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	fmt.Println("serving", address)
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ended:
		return write([]byte("stopped\n"))
	}
}
