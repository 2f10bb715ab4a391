// SPDX-License-Identifier: Apache-2.0
// The files of Packaging/ that `selvage install` writes, as C strings.
#ifndef CINSTALLER_H
#define CINSTALLER_H

const char *_Nonnull installer_systemd_unit(void);
const char *_Nonnull installer_openrc_script(void);
const char *_Nonnull installer_node_env(void);
const char *_Nonnull installer_frr_apparmor(void);

#endif
