package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// EtcdAccess reads etcd's users and roles through the first member that answers. If authentication
// is enabled, the client needs the root role. The error matches ErrNoEtcd if no member is
// listening.
func EtcdAccess(ctx context.Context, members []Member, tlsConfig *tls.Config) (fact.EtcdAccess, error) {
	var found fact.EtcdAccess
	err := onFirstMember(ctx, members, tlsConfig, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		found, err = accessOf(ctx, pb.NewAuthClient(conn))
		return err
	})
	if err != nil {
		return fact.EtcdAccess{}, fmt.Errorf("read etcd's users and roles: %w", err)
	}
	return found, nil
}

func accessOf(ctx context.Context, auth pb.AuthClient) (fact.EtcdAccess, error) {
	found := fact.EtcdAccess{Users: map[string][]string{}, Roles: map[string][]fact.EtcdGrant{}}
	state, err := auth.AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil {
		return found, err
	}
	found.Enabled = state.Enabled
	users, err := auth.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil {
		return found, err
	}
	for _, name := range users.Users {
		user, err := auth.UserGet(ctx, &pb.AuthUserGetRequest{Name: name})
		if err != nil {
			return found, err
		}
		found.Users[name] = user.Roles
	}
	roles, err := auth.RoleList(ctx, &pb.AuthRoleListRequest{})
	if err != nil {
		return found, err
	}
	for _, name := range roles.Roles {
		role, err := auth.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return found, err
		}
		found.Roles[name] = nil
		if name == resource.EtcdRootRole {
			// Skip the root role's permission, which is built into etcd and was never granted.
			continue
		}
		for _, p := range role.Perm {
			grant := fact.EtcdGrant{Mode: strings.ToLower(p.PermType.String()), Key: string(p.Key), End: string(p.RangeEnd)}
			found.Roles[name] = append(found.Roles[name], grant)
		}
	}
	return found, nil
}

// WriteEtcdAccess makes etcd's users and roles match the wanted configuration. It deletes users and
// roles, and revokes their permissions, only if the last argument is true. It is idempotent. Before
// it enables authentication, it verifies that kinstall's own client will keep its access.
func WriteEtcdAccess(ctx context.Context, members []Member, tlsConfig *tls.Config, wanted resource.EtcdAccess, deletes bool) error {
	left := func() ([]resource.EtcdAccessStep, error) {
		found, err := EtcdAccess(ctx, members, tlsConfig)
		steps := wanted.Steps(found)
		if !deletes {
			steps = slices.DeleteFunc(steps, revokesAccess)
		}
		return steps, err
	}
	steps, err := left()
	if err != nil {
		return err
	}
	for _, s := range steps {
		if s.Action == resource.EtcdAuthEnable {
			found, err := EtcdAccess(ctx, members, tlsConfig)
			if err != nil {
				return err
			}
			if why := wanted.Locked(found); why != "" {
				return fmt.Errorf("etcd authentication was not enabled, because nobody could disable it again: %s", why)
			}
		}
		if err := writeAccess(ctx, members, tlsConfig, s); err != nil {
			return fmt.Errorf("%s: %w", describeAccess(s), err)
		}
	}
	steps, err = left()
	if err == nil && len(steps) > 0 {
		err = fmt.Errorf("%s: etcd accepted the request, but the change is missing", describeAccess(steps[0]))
	}
	return err
}

func revokesAccess(s resource.EtcdAccessStep) bool {
	switch s.Action {
	case resource.EtcdUserDelete, resource.EtcdUserRevoke, resource.EtcdRoleDelete, resource.EtcdRoleRevoke:
		return true
	}
	return false
}

// describeAccess formats a request for an error message: "etcd UserGrantRole flannel flannel".
func describeAccess(s resource.EtcdAccessStep) string {
	words := []string{"etcd", string(s.Action), s.User, s.Role}
	if s.Grant.Mode != "" {
		words = append(words, s.Grant.String())
	}
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}

func writeAccess(ctx context.Context, members []Member, tlsConfig *tls.Config, s resource.EtcdAccessStep) error {
	return onFirstMember(ctx, members, tlsConfig, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		auth := pb.NewAuthClient(conn)
		switch s.Action {
		case resource.EtcdRoleAdd:
			_, err = auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: s.Role})
		case resource.EtcdRoleGrant:
			mode, known := authpb.Permission_Type_value[strings.ToUpper(s.Grant.Mode)]
			if !known {
				return errors.New("no such permission: " + s.Grant.Mode)
			}
			_, err = auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: s.Role, Perm: &authpb.Permission{
				PermType: authpb.Permission_Type(mode), Key: []byte(s.Grant.Key), RangeEnd: []byte(s.Grant.End),
			}})
		case resource.EtcdUserAdd:
			_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: s.User, Options: &authpb.UserAddOptions{NoPassword: true}})
		case resource.EtcdUserGrant:
			_, err = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: s.User, Role: s.Role})
		case resource.EtcdUserRevoke:
			_, err = auth.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: s.User, Role: s.Role})
		case resource.EtcdUserDelete:
			_, err = auth.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: s.User})
		case resource.EtcdRoleRevoke:
			_, err = auth.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: s.Role, Key: []byte(s.Grant.Key), RangeEnd: []byte(s.Grant.End)})
		case resource.EtcdRoleDelete:
			_, err = auth.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: s.Role})
		case resource.EtcdAuthEnable:
			_, err = auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
		case resource.EtcdAuthDisable:
			_, err = auth.AuthDisable(ctx, &pb.AuthDisableRequest{})
		default:
			return fmt.Errorf("no such request: %s", s.Action)
		}
		if err != nil && alreadyApplied(err) {
			return nil
		}
		return err
	})
}

// alreadyApplied reports whether err only means that the change has already been made. This happens
// when a request is repeated because its first response was lost.
func alreadyApplied(err error) bool {
	message := status.Convert(err).Message()
	return slices.ContainsFunc([]error{
		rpctypes.ErrGRPCUserAlreadyExist, rpctypes.ErrGRPCRoleAlreadyExist, rpctypes.ErrGRPCUserNotFound, rpctypes.ErrGRPCRoleNotFound,
		rpctypes.ErrGRPCRoleNotGranted, rpctypes.ErrGRPCPermissionNotGranted,
	}, func(known error) bool { return status.Convert(known).Message() == message })
}
