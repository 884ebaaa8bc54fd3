package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func (c controller) CreateSnapshot(_ context.Context, request *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	if err := c.storage.saveMoment(request.Name, []string{request.SourceVolumeId}); err != nil {
		return nil, err
	}
	snapshot, err := c.storage.snapshot(filepath.Join(request.Name, request.SourceVolumeId))
	return &csi.CreateSnapshotResponse{Snapshot: snapshot}, err
}

func (c controller) DeleteSnapshot(_ context.Context, request *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	file, err := c.storage.snapshotFile(request.SnapshotId)
	if err != nil {
		return nil, err
	}
	// The folder stays if it has other snapshots.
	defer os.Remove(filepath.Dir(file))
	return &csi.DeleteSnapshotResponse{}, os.RemoveAll(file)
}

// Creates and deletes snapshots of several volumes.
type groupController struct {
	csi.UnimplementedGroupControllerServer
	storage storage
}

func (groupController) GroupControllerGetCapabilities(context.Context, *csi.GroupControllerGetCapabilitiesRequest) (*csi.GroupControllerGetCapabilitiesResponse, error) {
	rpc := &csi.GroupControllerServiceCapability_RPC{Type: csi.GroupControllerServiceCapability_RPC_CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT}
	capability := &csi.GroupControllerServiceCapability{Type: &csi.GroupControllerServiceCapability_Rpc{Rpc: rpc}}
	return &csi.GroupControllerGetCapabilitiesResponse{Capabilities: []*csi.GroupControllerServiceCapability{capability}}, nil
}

func (c groupController) CreateVolumeGroupSnapshot(_ context.Context, request *csi.CreateVolumeGroupSnapshotRequest) (*csi.CreateVolumeGroupSnapshotResponse, error) {
	if err := c.storage.saveMoment(request.Name, request.SourceVolumeIds); err != nil {
		return nil, err
	}
	group, err := c.describe(request.Name)
	return &csi.CreateVolumeGroupSnapshotResponse{GroupSnapshot: group}, err
}

func (c groupController) GetVolumeGroupSnapshot(_ context.Context, request *csi.GetVolumeGroupSnapshotRequest) (*csi.GetVolumeGroupSnapshotResponse, error) {
	group, err := c.describe(request.GroupSnapshotId)
	return &csi.GetVolumeGroupSnapshotResponse{GroupSnapshot: group}, err
}

func (c groupController) DeleteVolumeGroupSnapshot(_ context.Context, request *csi.DeleteVolumeGroupSnapshotRequest) (*csi.DeleteVolumeGroupSnapshotResponse, error) {
	folder, err := c.storage.entry(request.GroupSnapshotId)
	if err != nil {
		return nil, err
	}
	return &csi.DeleteVolumeGroupSnapshotResponse{}, os.RemoveAll(folder)
}

func (c groupController) describe(id string) (*csi.VolumeGroupSnapshot, error) {
	folder, err := c.storage.entry(id)
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(folder)
	if err != nil {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	group := &csi.VolumeGroupSnapshot{GroupSnapshotId: id, ReadyToUse: true}
	for _, file := range files {
		member, err := c.storage.snapshot(filepath.Join(id, file.Name()))
		if err != nil {
			return nil, err
		}
		member.GroupSnapshotId = id
		group.Snapshots, group.CreationTime = append(group.Snapshots, member), member.CreationTime
	}
	return group, nil
}
