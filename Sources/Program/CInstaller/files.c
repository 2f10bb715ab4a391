// SPDX-License-Identifier: Apache-2.0
#include "CInstaller.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

const char *installer_systemd_unit(void)
{
    static const char text[] = {
#embed "../../../Packaging/selvage.service.in" suffix(, 0)
    };
    return text;
}

const char *installer_openrc_script(void)
{
    static const char text[] = {
#embed "../../../Packaging/selvage.openrc.in" suffix(, 0)
    };
    return text;
}

const char *installer_node_env(void)
{
    static const char text[] = {
#embed "../../../Packaging/node.env" suffix(, 0)
    };
    return text;
}

const char *installer_frr_apparmor(void)
{
    static const char text[] = {
#embed "../../../Packaging/frr.apparmor" suffix(, 0)
    };
    return text;
}
