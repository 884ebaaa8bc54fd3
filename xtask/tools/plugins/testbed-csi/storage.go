package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A folder with one folder for each volume, and for each moment that snapshots show.
type storage string

// The folder of a volume.
type volume string

// Serves one request at a time among all drivers of this storage, and logs failed requests.
func (s storage) serveLocked(ctx context.Context, request any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	folder, err := os.Open(string(s))
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	if err := syscall.Flock(int(folder.Fd()), syscall.LOCK_EX); err != nil {
		return nil, err
	}
	response, err := serve(ctx, request)
	if err != nil {
		log.Println(info.FullMethod, err)
	}
	return response, err
}

func (s storage) entry(id string) (string, error) {
	if !filepath.IsLocal(id) || filepath.Base(id) != id || id == "." {
		return "", status.Errorf(codes.InvalidArgument, "%q is not the name of a volume or snapshot", id)
	}
	return filepath.Join(string(s), id), nil
}

func (s storage) volume(id string) (volume, error) {
	folder, err := s.entry(id)
	return volume(folder), err
}

// The image with the file system of a volume for one node.
func (v volume) disk() string { return filepath.Join(string(v), "disk") }

// The folder with the files of a volume for many nodes.
func (v volume) share() string { return filepath.Join(string(v), "share") }

// The folder with an empty file for each node that the volume is attached to. It is created last, so it marks a complete volume.
func (v volume) attachments() string { return filepath.Join(string(v), "attached") }

func (v volume) attachment(node string) string { return filepath.Join(v.attachments(), node) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func execute(program string, arguments ...string) error {
	if output, err := exec.Command(program, arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", program, arguments, err, output)
	}
	return nil
}
