// SPDX-License-Identifier: Apache-2.0
// The files stay in the program's read-only data, so they take no memory until a browser asks for them.
#include "CConsole.h"

#include <string.h>

#pragma clang diagnostic ignored "-Wc23-extensions"

#define BEGIN(name) { name, (const unsigned char[]){
#define END , 0 } },

static const struct {
    const char *name;
    const unsigned char *text;
} files[] = {
    BEGIN("core/api.js")
#embed "Page/core/api.js"
    END
    BEGIN("core/dom.js")
#embed "Page/core/dom.js"
    END
    BEGIN("core/key.js")
#embed "Page/core/key.js"
    END
    BEGIN("core/live.js")
#embed "Page/core/live.js"
    END
    BEGIN("core/redraw.js")
#embed "Page/core/redraw.js"
    END
    BEGIN("core/released.js")
#embed "Page/core/released.js"
    END
    BEGIN("core/route.js")
#embed "Page/core/route.js"
    END
    BEGIN("core/session.js")
#embed "Page/core/session.js"
    END
    BEGIN("core/words.js")
#embed "Page/core/words.js"
    END
    BEGIN("details/device.js")
#embed "Page/details/device.js"
    END
    BEGIN("details/panel.js")
#embed "Page/details/panel.js"
    END
    BEGIN("details/pool.js")
#embed "Page/details/pool.js"
    END
    BEGIN("details/port.js")
#embed "Page/details/port.js"
    END
    BEGIN("details/rules.js")
#embed "Page/details/rules.js"
    END
    BEGIN("edit/draft.js")
#embed "Page/edit/draft.js"
    END
    BEGIN("edit/editor.js")
#embed "Page/edit/editor.js"
    END
    BEGIN("edit/highlight.js")
#embed "Page/edit/highlight.js"
    END
    BEGIN("edit/merge.js")
#embed "Page/edit/merge.js"
    END
    BEGIN("edit/view.js")
#embed "Page/edit/view.js"
    END
    BEGIN("forms/allow.js")
#embed "Page/forms/allow.js"
    END
    BEGIN("forms/change.js")
#embed "Page/forms/change.js"
    END
    BEGIN("forms/credentials.js")
#embed "Page/forms/credentials.js"
    END
    BEGIN("forms/dialog.js")
#embed "Page/forms/dialog.js"
    END
    BEGIN("forms/drain.js")
#embed "Page/forms/drain.js"
    END
    BEGIN("forms/inputs.js")
#embed "Page/forms/inputs.js"
    END
    BEGIN("forms/network.js")
#embed "Page/forms/network.js"
    END
    BEGIN("forms/publish.js")
#embed "Page/forms/publish.js"
    END
    BEGIN("forms/review.js")
#embed "Page/forms/review.js"
    END
    BEGIN("forms/rule.js")
#embed "Page/forms/rule.js"
    END
    BEGIN("forms/suggest.js")
#embed "Page/forms/suggest.js"
    END
    BEGIN("icon.svg")
#embed "Page/icon.svg"
    END
    BEGIN("index.html")
#embed "Page/index.html"
    END
    BEGIN("main.js")
#embed "Page/main.js"
    END
    BEGIN("map/activity.js")
#embed "Page/map/activity.js"
    END
    BEGIN("map/journey.js")
#embed "Page/map/journey.js"
    END
    BEGIN("map/layout.js")
#embed "Page/map/layout.js"
    END
    BEGIN("map/picture.js")
#embed "Page/map/picture.js"
    END
    BEGIN("map/services.js")
#embed "Page/map/services.js"
    END
    BEGIN("map/trace.js")
#embed "Page/map/trace.js"
    END
    BEGIN("map/view.js")
#embed "Page/map/view.js"
    END
    BEGIN("map/wires.js")
#embed "Page/map/wires.js"
    END
    BEGIN("parts/basics.js")
#embed "Page/parts/basics.js"
    END
    BEGIN("parts/capture.js")
#embed "Page/parts/capture.js"
    END
    BEGIN("parts/changes.js")
#embed "Page/parts/changes.js"
    END
    BEGIN("parts/controls.js")
#embed "Page/parts/controls.js"
    END
    BEGIN("parts/links.js")
#embed "Page/parts/links.js"
    END
    BEGIN("parts/listing.js")
#embed "Page/parts/listing.js"
    END
    BEGIN("parts/openings.js")
#embed "Page/parts/openings.js"
    END
    BEGIN("parts/plan.js")
#embed "Page/parts/plan.js"
    END
    BEGIN("parts/plots.js")
#embed "Page/parts/plots.js"
    END
    BEGIN("parts/ports.js")
#embed "Page/parts/ports.js"
    END
    BEGIN("parts/probe.js")
#embed "Page/parts/probe.js"
    END
    BEGIN("parts/published.js")
#embed "Page/parts/published.js"
    END
    BEGIN("parts/virtuals.js")
#embed "Page/parts/virtuals.js"
    END
    BEGIN("servicemap/graph.js")
#embed "Page/servicemap/graph.js"
    END
    BEGIN("servicemap/layout.js")
#embed "Page/servicemap/layout.js"
    END
    BEGIN("servicemap/view.js")
#embed "Page/servicemap/view.js"
    END
    BEGIN("styles/base.css")
#embed "Page/styles/base.css"
    END
    BEGIN("styles/editor.css")
#embed "Page/styles/editor.css"
    END
    BEGIN("styles/forms.css")
#embed "Page/styles/forms.css"
    END
    BEGIN("styles/frame.css")
#embed "Page/styles/frame.css"
    END
    BEGIN("styles/map.css")
#embed "Page/styles/map.css"
    END
    BEGIN("styles/parts.css")
#embed "Page/styles/parts.css"
    END
    BEGIN("styles/servicemap.css")
#embed "Page/styles/servicemap.css"
    END
    BEGIN("views/frame.js")
#embed "Page/views/frame.js"
    END
    BEGIN("views/groups.js")
#embed "Page/views/groups.js"
    END
    BEGIN("views/history.js")
#embed "Page/views/history.js"
    END
    BEGIN("views/login.js")
#embed "Page/views/login.js"
    END
    BEGIN("views/overview.js")
#embed "Page/views/overview.js"
    END
    BEGIN("views/search.js")
#embed "Page/views/search.js"
    END
    BEGIN("views/services.js")
#embed "Page/views/services.js"
    END
    BEGIN("views/theme.js")
#embed "Page/views/theme.js"
    END
    BEGIN("views/traffic.js")
#embed "Page/views/traffic.js"
    END
    BEGIN("views/welcome.js")
#embed "Page/views/welcome.js"
    END
    BEGIN("views/workloads.js")
#embed "Page/views/workloads.js"
    END
};

const char *console_file(const char *name) {
    for (size_t index = 0; index < sizeof files / sizeof *files; index++) {
        if (strcmp(files[index].name, name) == 0) return (const char *)files[index].text;
    }
    return NULL;
}
