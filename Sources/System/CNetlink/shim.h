// SPDX-License-Identifier: Apache-2.0
#include <netlink/netlink.h>
#include <netlink/socket.h>
#include <netlink/genl/genl.h>
#include <netlink/genl/ctrl.h>
#include <linux/rtnetlink.h>
#include <linux/genetlink.h>
#include <linux/if_link.h>
#include <linux/if_tunnel.h>
#include <linux/openvswitch.h>
#include <linux/veth.h>
#include <linux/xfrm.h>
