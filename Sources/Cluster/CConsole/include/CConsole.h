// SPDX-License-Identifier: Apache-2.0
#pragma once

/// The text of a file in Page, or NULL.
const char *console_file(const char *name);
