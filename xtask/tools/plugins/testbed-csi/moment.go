package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Copies the disks of the volumes "$@" into the folder "$0" while all their file systems are frozen. `mount` reuses an existing loop device,
// so the script freezes the file system that the pods use, on any node. `sync` leaves the freeze little to write.
const copyFrozen = `
for volume; do mkdir -p "$volume/mount"; mount -o loop,noinit_itable "$volume/disk" "$volume/mount"; sync -f "$volume/mount"; done
trap 'for volume; do fsfreeze --unfreeze "$volume/mount" || true; done' EXIT
for volume; do fsfreeze --freeze "$volume/mount"; done
printf '%s\n' "$@" | xargs -P 0 -I {} cp --reflink=auto {}/disk "$0"/{}
`

// Creates the folder `name` with a copy of each volume's disk, unless the folder exists. All copies show the same moment.
func (s storage) saveMoment(name string, volumes []string) error {
	folder, err := s.entry(name)
	if err != nil || exists(folder) {
		return err
	}
	if len(volumes) == 0 {
		return status.Error(codes.InvalidArgument, "a snapshot needs a volume")
	}
	for _, id := range volumes {
		if volume, err := s.volume(id); err != nil || !exists(volume.disk()) {
			return status.Errorf(codes.InvalidArgument, "%q is not a disk, and only disks have snapshots", id)
		}
	}
	const unfinished = ".unfinished"
	if err := os.MkdirAll(folder+unfinished, 0o755); err != nil {
		return err
	}
	defer os.RemoveAll(folder + unfinished)
	script := exec.Command("unshare", append([]string{"--mount", "sh", "-ec", copyFrozen, name + unfinished}, volumes...)...)
	// The script must outlive the driver and Ctrl-C, because a process that writes to a frozen file system cannot be killed.
	script.Dir, script.SysProcAttr = string(s), &syscall.SysProcAttr{Setpgid: true}
	if output, err := script.CombinedOutput(); err != nil {
		return fmt.Errorf("failed to copy %v: %w: %s", volumes, err, output)
	}
	return os.Rename(folder+unfinished, folder)
}

// The file of a snapshot, whose id is MOMENT/VOLUME.
func (s storage) snapshotFile(id string) (string, error) {
	folder, err := s.entry(filepath.Dir(id))
	if err != nil {
		return "", err
	}
	return storage(folder).entry(filepath.Base(id))
}

func (s storage) snapshot(id string) (*csi.Snapshot, error) {
	file, err := s.snapshotFile(id)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	created := timestamppb.New(info.ModTime())
	return &csi.Snapshot{SnapshotId: id, SourceVolumeId: info.Name(), SizeBytes: info.Size(), CreationTime: created, ReadyToUse: true}, nil
}

// Creates the disk of a volume as a copy of a snapshot, so files keep their inode numbers and times.
func (s storage) restore(id string, to volume, bytes int64) error {
	snapshot, err := s.snapshot(id)
	if err != nil {
		return err
	}
	if bytes < snapshot.SizeBytes {
		return status.Errorf(codes.OutOfRange, "the snapshot needs %d bytes", snapshot.SizeBytes)
	}
	if err := os.MkdirAll(string(to), 0o755); err != nil {
		return err
	}
	if err := execute("cp", "--reflink=auto", filepath.Join(string(s), id), to.disk()); err != nil || bytes == snapshot.SizeBytes {
		return err
	}
	return execute("resize2fs", "-f", to.disk(), fmt.Sprintf("%dK", bytes>>10))
}
